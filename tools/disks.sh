#!/usr/bin/env bash
# Runs tests/disks on real file systems, in a virtual machine without a disk or a network device. It
# uses no device, mount or kernel setting of the host, and needs no privileges. It needs Debian on
# amd64, with the packages qemu-system-x86, e2fsprogs, xfsprogs, btrfs-progs, kmod and cpio.
#
# usage: tools/disks.sh PATTERN CUTS
#
#   PATTERN          a regular expression that selects scenarios, such as ^xfs/ or /write/
#   CUTS             the number of power cuts in each phase of the workload
#   SAVEPOINT_SEED   chooses the power cuts; "new" picks a fresh seed
#   DISKS_KERNEL     the Debian package of the guest's kernel; by default, the latest 6.12. It is
#                    unpacked in the user's cache directory
set -euo pipefail
cd "$(dirname "$0")/.."

# Release 0.6.0, which some scenarios run before the checkout takes over.
previous=5832be15
go=${GO:-go}
export CGO_ENABLED=0
PATH=$PATH:/usr/sbin:/sbin

not_done() {
	echo "not done: the tests on real file systems ($*)"
	exit 0
}

[ "$(uname -sm)" = "Linux x86_64" ] || not_done "they need Linux on amd64"
for program in apt-get qemu-system-x86_64 mkfs.ext4 mkfs.xfs mkfs.btrfs depmod cpio xz; do
	command -v "$program" >/dev/null || not_done "$program is not on the PATH"
done
kernel=${DISKS_KERNEL:-$(apt-cache depends linux-image-6.12-cloud-amd64 2>/dev/null | awk '/Depends/ { print $2 }' || true)}
[ -n "$kernel" ] || not_done "apt has no kernel 6.12: run apt-get update, or set DISKS_KERNEL"
version=${kernel#linux-image-}
system=${XDG_CACHE_HOME:-$HOME/.cache}/savepoint/$kernel

seed=${SAVEPOINT_SEED:-1}
[ "$seed" != new ] || seed=$RANDOM$RANDOM

t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
root=$t/root
mkdir -p "$root"/{bin,dev,proc,sys,tmp,mnt,under,clone,modules} "$t/previous"

if [ ! -d "$system" ]; then
	echo "downloading $kernel"
	(cd "$t" && apt-get -qq download "$kernel" busybox-static)
	for package in "$t"/*.deb; do
		dpkg -x "$package" "$t/system"
	done
	[ -e "$t/system/lib" ] || ln -s usr/lib "$t/system/lib"
	depmod -b "$t/system" "$version"
	mkdir -p "$(dirname "$system")"
	mv "$t/system" "$system"
fi

echo "building the tests, with the checkout and with $previous"
"$go" build -o "$root/bin/disks" ./tests/disks
git archive "$previous" | tar -x -C "$t/previous"
cp -R tests/disks "$t/previous/tests"
"$go" build -C "$t/previous" -trimpath -o "$root/bin/disks-previous" ./tests/disks

# The guest's programs are busybox and a few of the host's, with their libraries.
cp "$(find "$system" -type f -path '*/bin/busybox')" "$(command -v mkfs.xfs)" "$(command -v mkfs.btrfs)" "$(command -v btrfs)" "$root/bin"
cp -L --parents /usr/bin/cp /usr/sbin/{mkfs.ext4,fsfreeze} /etc/mke2fs.conf /lib/x86_64-linux-gnu/libgcc_s.so.1 "$root"
{ ldd "$root"/bin/{mkfs.*,btrfs} "$root"/usr/*/* || true; } | grep -oP '\s\K/\S+' | sort -u | xargs cp -L --parents -t "$root"

# The modules are numbered in the order in which they must be loaded.
n=100
modprobe -d "$system" -S "$version" --all --show-depends crc32c_generic nbd ext4 xfs btrfs overlay |
	awk '/^insmod/ && !seen[$2]++ { print $2 }' |
	while read -r module; do
		n=$((n + 1))
		xz -dcf "$module" >"$root/modules/$n.ko"
	done

printf '%s\n' "$seed" "$2" "$1" >"$root/arguments"
cat >"$root/init" <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
ip link set lo up
for module in /modules/*; do insmod $module 2>/dev/null; done
echo 2000000 >/proc/1/timerslack_ns # Context switches are expensive under emulation.
{ read -r seed; read -r cuts; read -r pattern; } </arguments
echo "Linux $(uname -r), seed $seed"
disks "$seed" "$cuts" "$pattern"
poweroff -nf
END
chmod +x "$root/init"
(cd "$root" && find . | cpio --quiet -o -H newc -R 0:0) >"$t/initrd"

# With -icount, the guest's clock follows its instructions. A busy host thus does not change its
# timing, and idle time is skipped. Most of the kernel's options only save time.
options="savepoint.guest console=ttyS0 loglevel=1 panic=-1 mitigations=off norandmaps transparent_hugepage=never"
options+=" hardened_usercopy=off lsm=capability audit=0 init_on_alloc=0 cryptomgr.notests"
timeout --foreground 3h qemu-system-x86_64 -accel tcg -cpu qemu64 -smp 1 -m 3G -icount shift=1,sleep=off \
	-nodefaults -nic none -display none -serial stdio -no-reboot \
	-kernel "$system/boot/vmlinuz-$version" -initrd "$t/initrd" -append "$options" </dev/null |
	sed -u 's/\r//' | tee "$t/log"
grep -q '^PASS ' "$t/log"
