#!/usr/bin/env bash
# Enforces deploy/apparmor and deploy/selinux: boots Debian's kernel in an emulator, once for each
# module in the arguments (default: both), and runs security-modules-guest.sh there.
# Needs root on x86-64, and the binaries under test on the PATH. It downloads packages, so it does
# not run in sandbox.sh.
set -euo pipefail
source=$(realpath "$(dirname "$0")/../..")
bin=$(dirname "$(realpath "$(command -v kanjo)")")
packages=$source/target/tools/security-modules work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
[ $# != 0 ] || set -- apparmor selinux

unpack_packages() {
    apt-get download apparmor busybox-static selinux-policy-default \
        "$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2 }')"
    mkdir -p "$packages.partial"
    for package in *.deb; do dpkg --extract "$package" "$packages.partial"; done
    mv "$packages.partial" "$packages"
}

install_system() {
    local programs
    mkdir -p root/{dev,etc/systemd/system,proc,root,run,sys,tmp,usr/{bin,lib,lib64,sbin},var/{lib,log,tmp}}
    ln -s usr/{bin,lib,lib64,sbin} root
    mapfile -t programs < <(which bash chcon jq journalctl load_policy runc setfiles systemctl \
        /lib/systemd/systemd{,-journald})
    { printf '%s\n' "${programs[@]}"; ldd "${programs[@]}" "$bin/kanjo" | grep -oP '/\S+(?= \(0x)'; } |
        sort -u | xargs -I {} install -D {} root{}
    cp "$packages"/{bin/busybox,sbin/apparmor_parser} root/bin
    chroot root /bin/busybox --install -s /bin
    cp --parents /lib/systemd/system/{{basic,sysinit}.target,systemd-journald.{service,socket}} root/usr
    cp /etc/os-release root/etc
    echo '127.0.0.1 localhost' > root/etc/hosts
    cat > root/init << 'END'
#!/bin/bash -e
export PATH=/usr/bin:/usr/sbin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
if [ $MODULE = selinux ]; then
    load_policy -i
    setfiles -m -F -e /proc -e /sys /etc/selinux/default/contexts/files/file_contexts /
fi
exec /lib/systemd/systemd --unit=test.service
END
    chmod +x root/init
    cat > root/etc/systemd/system/test.service << END
[Unit]
Wants=systemd-journald.service
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
ExecStart=/bin/bash /source/testing/containers/security-modules-guest.sh
Environment=KANJO_SANDBOX=1 PATH=/usr/bin:/usr/sbin:/opt/kanjo/bin
PassEnvironment=MODULE
SELinuxContext=system_u:system_r:initrc_t:s0
StandardOutput=tty
END
}

install_kanjo() {
    install -D -t root/source/testing/containers "$source"/testing/containers/*.sh
    install -D -t root/opt/kanjo/bin "$bin"/kanjo{,-sentinel}
    cp -r "$source"/deploy/systemd/kanjo-* root/etc/systemd/system
    systemd-sysusers --root "$work/root" - < "$source/deploy/systemd/sysusers.conf" 2> /dev/null
    echo node > kanjo.sealed
    "$source/deploy/images/image.sh" kanjo-node:test image.tar "$bin"/kanjo{,-sentinel} kanjo.sealed
    tar -xf image.tar --one-top-level
    umoci unpack --image image:localhost/kanjo-node:test root/image
    "$bin/kanjo" provision volumes root/site --home root/site/home --no-passphrase --member localhost
    "$bin/kanjo" key new alice --home root/site/home --no-passphrase > /dev/null
}

install_apparmor() {
    cp -r "$source/deploy/apparmor" root/etc/apparmor.d
    cp -r "$packages/etc/apparmor.d/abi" root/etc/apparmor.d
    echo 'abi <abi/3.0>, profile stranger { capability, file, ptrace, }' > root/etc/apparmor.d/test
}

install_selinux() {
    cp -r "$packages/etc/selinux" root/etc
    mkdir root/var/lib/selinux
    printf 'SELINUX=permissive\nSELINUXTYPE=default\n' > root/etc/selinux/config
    cat > test.cil << END
; Debian 12 has no container policy. These stand in for its two types.
(typealias container_runtime_t)
(typealiasactual container_runtime_t initrc_t)
(type container_file_t)
(roletype object_r container_file_t)
(typeattributeset file_type (container_file_t))
(typeattributeset filesystem_type (container_file_t))
(allow container_file_t self (filesystem (associate)))
; The base module refers to this user of the module xserver.
(user xdm)
(userrole xdm system_r)
(userlevel xdm (s0))
(userrange xdm ((s0) (s0)))
; The probes enter a domain without exec, and only the constraint may keep them from tracing.
(allow initrc_t self (process (setcurrent)))
(allow initrc_t domain (process (dyntransition ptrace)))
(allow kanjo_domain initrc_t (fd (use)))
(allow kanjo_domain initrc_t (fifo_file (getattr write)))
; The containers share the machine's processes, so the check of the seal sees the runtime's.
(dontaudit kanjo_domain initrc_t (dir (search)))
END
    semodule --path "$work/root" --store default --noreload --install test.cil "$source"/deploy/selinux/*.cil \
        "$packages"/usr/share/selinux/default/{base,unconfined}.pp.bz2
}

[ -d "$packages" ] || unpack_packages
install_system
install_kanjo
for module; do
    "install_$module"
    mke2fs -q -F -t ext4 -E lazy_itable_init=0 -d root "$module.img" 8G
    # With norandmaps, the emulator translates a program only once.
    timeout --foreground 1200 qemu-system-x86_64 -accel tcg -m 2G -nodefaults -display none -serial stdio -no-reboot \
        -drive "file=$module.img,format=raw,if=none,id=root,cache=unsafe" -device nvme,drive=root,serial=1 \
        -kernel "$packages"/boot/vmlinuz-* -append "root=/dev/nvme0n1 rootwait rw init=/init console=ttyS0 quiet \
            panic=-1 mitigations=off norandmaps sysctl.kernel.printk_ratelimit=0 \
            lsm=landlock,$module MODULE=$module" < /dev/null | tee console
    grep -q "▸ $module passed" console
done
