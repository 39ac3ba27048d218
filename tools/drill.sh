#!/usr/bin/env bash
# Runs the deployment files of examples/websocket on Debian, in a virtual machine without a network
# device. The test inside is tests/integration/drill/guest. It needs root on linux/amd64,
# qemu-system-x86_64, mkfs.ext4 and a statically linked minio, and for the first run debootstrap.
#
#   DRILL_SYSTEM   a system from the debootstrap command below, which is only read. If the directory
#                  is missing, it is created; the default is in the user's cache directory
#   DRILL_MIRROR   the Debian mirror, if not debootstrap's default
set -euo pipefail
cd "$(dirname "$0")/.."

root=$PWD
system=${DRILL_SYSTEM:-${XDG_CACHE_HOME:-$HOME/.cache}/savepoint/bookworm}
packages=systemd,systemd-sysv,udev,dbus,nginx,linux-image-cloud-amd64,curl,ca-certificates
packages+=,e2fsprogs,openssl,procps,iproute2
export CGO_ENABLED=0

fail() {
	echo "drill: $*" >&2
	exit 1
}

[ "$EUID" = 0 ] || fail "run it as root, who owns the files of the Debian system"
for program in qemu-system-x86_64 mkfs.ext4 minio; do
	command -v "$program" >/dev/null || fail "install $program, or add it to the PATH"
done
if [ ! -d "$system" ]; then
	rm -rf --one-file-system "$system.partial"
	mkdir -p "$system.partial"
	debootstrap --variant=minbase --include="$packages" bookworm "$system.partial" ${DRILL_MIRROR:+"$DRILL_MIRROR"}
	mv "$system.partial" "$system"
fi

t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
files=$t/root/drill
cp -a "$system/." "$t/root"
mkdir "$files"

echo "building the releases and the test"
sh examples/websocket/testdata/releases.sh "$files"
go test -C tests/integration/drill -c -vet=off -o "$files/test" ./guest
cp -R examples/websocket/deploy "$files"
cp "$(command -v minio)" "$files"

echo "running the Dockerfile's commands"
cp -R examples/websocket "$t/root/src"
(
	cd "$t/root/src"
	unset CGO_ENABLED
	sed -i "s|=> \.\./\.\.|=> $root|" go.mod
	sed -n 's/^RUN //p' deploy/Dockerfile | sh -eux
)

echo drill >"$t/root/etc/hostname"
echo "127.0.0.1 localhost drill dice.example.com" >"$t/root/etc/hosts"
cat >"$t/root/etc/systemd/system/drill.service" <<-EOF
	[Unit]
	Wants=multi-user.target
	After=multi-user.target
	SuccessAction=poweroff-immediate
	FailureAction=poweroff-immediate
	[Service]
	Type=oneshot
	WorkingDirectory=/drill
	ExecStart=/drill/test -test.v -test.timeout 25m
	StandardOutput=tty
	TTYPath=/dev/ttyS0
EOF
mkfs.ext4 -q -d "$t/root" "$t/root.img" 8G
truncate -s 2G "$t/data.img"

echo "booting"
kernel="root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off no_timer_check fsck.mode=skip"
kernel+=" systemd.unit=drill.service systemd.show_status=no systemd.mask=serial-getty@ttyS0.service"
timeout --foreground 30m qemu-system-x86_64 -accel tcg -smp 2 -m 3G -nic none \
	-display none -monitor none -serial stdio -no-reboot \
	-kernel "$system"/boot/vmlinuz-* -initrd "$system"/boot/initrd.img-* -append "$kernel" \
	-drive "file=$t/root.img,format=raw,if=virtio,cache=unsafe" \
	-drive "file=$t/data.img,format=raw,if=virtio,cache=unsafe" </dev/null | tee "$t/console"
grep -aq '^--- PASS: TestDrill ' "$t/console" || fail "the test in the virtual machine did not pass"
