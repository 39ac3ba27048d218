// Package guest is the test that tools/drill.sh runs as root inside a virtual machine. It operates
// examples/websocket with the commands of docs/DEPLOYING.md while bots play.
package guest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const prepare = `
mkdir -p /srv/minio/games /var/lib/dice /etc/ssl/dice
cat >/etc/systemd/system/minio.service <<EOF
[Service]
Environment=HOME=/root MINIO_ROOT_USER=drill MINIO_ROOT_PASSWORD=drill-secret MINIO_BROWSER=off MINIO_UPDATE=off
ExecStart=/drill/minio server --quiet --address 127.0.0.1:9000 /srv/minio
EOF
systemctl start minio

sed -e 's,^BACKUP_URL=.*,BACKUP_URL=s3://games/production?endpoint=http://127.0.0.1:9000\&region=us-east-1,' \
	-e 's/^AWS_ACCESS_KEY_ID=/&drill/; s/^AWS_SECRET_ACCESS_KEY=/&drill-secret/' deploy/example.env >good.env
echo AWS_EC2_METADATA_DISABLED=true >>good.env
grep -v ^BACKUP_URL= good.env >no-backup.env
sed s/drill-secret/mistyped/ good.env >wrong-secret.env
{ cat good.env; echo CACHE_SIZE=5000; } >changed.env
{ cat good.env; echo CACHE_SIZE=many; } >invalid.env

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=dice \
	-addext subjectAltName=DNS:dice.example.com -keyout /etc/ssl/dice/privkey.pem -out /etc/ssl/dice/fullchain.pem
cp deploy/nginx.conf /etc/nginx/conf.d/dice.conf
systemctl reload nginx
`

const newDisk = "mkfs.ext4 -qF /dev/vdb; mount /dev/vdb /var/lib/dice"

func TestDrill(t *testing.T) {
	if kernel, _ := os.ReadFile("/proc/cmdline"); !strings.Contains(string(kernel), "systemd.unit=drill.service") {
		t.Skip("the drill formats a disk, so it runs only in the virtual machine of make drill: SKIPPED")
	}
	defer func() {
		if t.Failed() {
			t.Log(try("journalctl -n 100 -u dice -u dice-validate -u minio; tail /var/log/nginx/error.log"))
		}
	}()
	sh(t, prepare+newDisk)
	until(t, "curl -f 127.0.0.1:9000/minio/health/cluster")
	t.Run("image", testImage)

	b := startBots(t)
	for _, step := range []struct {
		name             string
		run              func(*testing.T, *bots)
		binary, settings string // what must be serving afterwards
	}{
		{"install", install, "dice-v1", "good.env"},
		{"deploy", handover("dicectl deploy dice-v2"), "dice-v2", "good.env"},
		{"configure", handover("dicectl configure changed.env"), "dice-v2", "changed.env"},
		{"refused deploys", refusedDeploys, "dice-v2", "changed.env"},
		{"crash", crash, "dice-v2", "changed.env"},
		{"rollback across a migration", handover("dicectl rollback"), "dice-v1", "changed.env"},
		{"interrupted deploy", interruptedDeploy, "dice-patched", "good.env"},
		{"rollback", handover("dicectl rollback"), "dice-v1", "good.env"},
		{"stopped writing", stoppedWriting, "dice-v1", "good.env"},
		{"lost disk", lostDisk, "dice-v1", "good.env"},
		{"validation", validation, "dice-v1", "good.env"},
	} {
		t.Run(step.name, func(t *testing.T) {
			step.run(t, b)
			b.await(t)
			requireRelease(t, step.binary, step.settings)
			keys := b.soFar()
			require.Empty(t, missing(t, "dice.db", keys))
			t.Logf("%d acknowledged moves are stored once each", len(keys))
		})
	}
	sh(t, "systemctl stop dice")
	require.Equal(t, "success", property(t, "Result"))
	sh(t, "dicectl run check dice.db")
}

// requireRelease checks both what is serving and what a restart would run.
func requireRelease(t *testing.T, binary, settings string) {
	until(t, "systemctl is-active dice && curl -f localhost:8081/readyz")
	process := "/proc/" + property(t, "MainPID")
	sh(t, "cmp /opt/dice/current/server "+binary+"; cmp /opt/dice/current/env "+settings)
	sh(t, "test /opt/dice/current/server -ef "+process+"/exe")
	require.Equal(t, "dice", sh(t, "stat -c %U "+process))
	const variables = "grep -E '^(AWS|BACKUP|CACHE)_' | sort"
	require.Equal(t, sh(t, "<"+settings+" "+variables), sh(t, `tr '\0' '\n' <`+process+"/environ | "+variables))
}

func install(t *testing.T, _ *bots) {
	sh(t, "sh deploy/install.sh")
	fails(t, "dicectl deploy dice-v1", "nothing is deployed yet")
	fails(t, "dicectl deploy dice-v1 invalid.env", "CACHE_SIZE")
	require.NoFileExists(t, "/opt/dice/current")
	t.Log(sh(t, "dicectl deploy dice-v1 good.env"))
	fails(t, "dicectl run", "usage")
	fails(t, "dicectl run show dice.db '${HOME}%n'", `\$\{HOME\}%n`)

	const curl = "curl -s --cacert /etc/ssl/dice/fullchain.pem -o /dev/null "
	require.Equal(t, site+"/", sh(t, curl+"-w %{redirect_url} http://dice.example.com"))
	for _, path := range []string{"/metrics", "/inspect/icon.svg", "/livez"} {
		require.Equal(t, "404", sh(t, curl+"-w %{http_code} "+site+path), path)
		require.Equal(t, "200", sh(t, curl+"-w %{http_code} localhost:8081"+path), path)
	}
}

// handover returns a step in which a command replaces the process without a failed request.
func handover(command string) func(*testing.T, *bots) {
	return func(t *testing.T, b *bots) {
		restarts := property(t, "NRestarts")
		sh(t, ": >/var/log/nginx/access.log")
		require.Contains(t, sh(t, command), "took over")
		b.await(t)
		require.Equal(t, restarts, property(t, "NRestarts"))
		require.NotRegexp(t, `" 5\d\d `, sh(t, "cat /var/log/nginx/access.log"))
	}
}

func refusedDeploys(t *testing.T, _ *bots) {
	pid := property(t, "MainPID")
	fails(t, "dicectl configure no-backup.env", "SAVEPOINT_DROP")
	fails(t, "dicectl configure wrong-secret.env", "AWS_SECRET_ACCESS_KEY|SignatureDoesNotMatch")
	fails(t, "dicectl rollback", `2\.0\.0`)
	fails(t, "dicectl deploy /bin/true invalid.env", "the deploy failed")
	require.Len(t, strings.Fields(sh(t, "ls /opt/dice/releases")), 2, "the current and the previous one")

	// This process came from a reload, and must feed the watchdog like the first one.
	fed := property(t, "WatchdogTimestampMonotonic")
	await(t, "the watchdog", func() bool { return property(t, "WatchdogTimestampMonotonic") != fed })
	require.Equal(t, pid, property(t, "MainPID"))
}

// crash follows the refused deploys, to show that they have left nothing for a restart.
func crash(t *testing.T, _ *bots) {
	sh(t, "kill -KILL "+property(t, "MainPID"))
}

// interruptedDeploy kills dicectl as soon as the unit has selected the release.
func interruptedDeploy(t *testing.T, _ *bots) {
	sh(t, `{ cat dice-v1; echo patched; } >dice-patched
		dicectl deploy dice-patched good.env &
		while [ /run/dice/selected -ef /opt/dice/current ]; do kill -0 $!; sleep 0.1; done
		kill -KILL $!`)
}

// stoppedWriting makes writes fail for a moment, after which only a restart resumes them.
func stoppedWriting(t *testing.T, b *bots) {
	sh(t, "chattr +i /var/lib/dice/dice.db")
	until(t, "curl -si localhost:8081/livez | grep '^HTTP.* 503'")
	sh(t, "chattr -i /var/lib/dice/dice.db")
	b.await(t)
	require.Equal(t, "1", sh(t, `journalctl -u dice | grep -c "result 'watchdog'"`))
}

// lostDisk replaces the disk, and starts the server while the bucket is unreachable.
func lostDisk(t *testing.T, b *bots) {
	backedUp := b.soFar()
	await(t, "the backup", func() bool {
		sh(t, "rm -f /var/lib/dice/trial.db*; dicectl run restore trial.db")
		return len(missing(t, "trial.db", backedUp)) == 0
	})
	sh(t, "kill -KILL "+property(t, "MainPID")+"; systemctl stop dice minio; umount /var/lib/dice; "+newDisk)
	all := b.soFar()
	fails(t, "systemctl start dice", "failed")
	sh(t, "systemctl start minio")
	b.await(t)
	require.Contains(t, sh(t, "journalctl -u dice -n 50"), "restored the file from the backup")
	lost := missing(t, "dice.db", all)
	for _, key := range lost {
		require.False(t, backedUp[key], "%s was in the backup", key)
		b.forgive(key)
	}
	t.Logf("%d of %d moves had not reached the bucket", len(lost), len(all))
}

func validation(t *testing.T, _ *bots) {
	require.Contains(t, sh(t, "systemctl list-timers --full"), "dice-validate.service")
	sh(t, "systemctl start dice-validate; journalctl --sync")
	require.Contains(t, sh(t, "journalctl -u dice-validate"), " 0 problems")
	sh(t, "systemctl stop minio")
	fails(t, "systemctl start dice-validate", "failed")
	sh(t, "systemctl start minio")
	until(t, "curl -f 127.0.0.1:9000/minio/health/cluster && systemctl start dice-validate")
}
