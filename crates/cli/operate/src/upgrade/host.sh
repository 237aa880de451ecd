# shellcheck shell=sh
# One step of `kanjo upgrade` on a host. The installation is a link to DIR.releases/HASH, where HASH
# is that of bin/kanjo, and DIR.releases/HASH.previous is a link to the release before it.
set -eu
step=$1 dir=$2 new=$3 sentinel=$4 archive=$5 restart=$6 entries=$7
releases=$dir.releases previous=$dir.releases/$new.previous
umask 022
fail() { echo "$1" >&2; exit 1; }
hash_of() { sha256sum < "$1" | cut -c 1-64; }
link() { ln -sfn "$1" "$2.new"; mv -T "$2.new" "$2"; sync -f "$releases"; }
# Unpacks the archive on standard input into $work/$new.
unpack() {
    mkdir -p "$releases"
    work=$(mktemp -d "$releases/.staging.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    cat > "$work/archive"
    [ "$(hash_of "$work/archive")" = "$archive" ] || fail "the archive was damaged in transit"
    mkdir "$work/$new"
    tar -xzf "$work/archive" -C "$work/$new" --strip-components 1 --no-same-owner
    chmod -R go-w,a-s "$work/$new"
}

[ "${dir#/}" != "$dir" ] || fail "$dir is not an absolute path"
[ -f "$dir/bin/kanjo" ] || fail "$dir/bin/kanjo does not exist"
current=$(hash_of "$dir/bin/kanjo")

case $step in
check)
    # The whole directory is replaced, so it must hold no data and no other programs.
    # The installed release lists its own entries, of which the new one may lack some.
    [ ! -f "$dir/MANIFEST" ] || entries=$(echo "$entries"; cat "$dir/MANIFEST")
    for entry in "$dir"/* "$dir"/.[!.]* "$dir"/bin/*; do
        [ ! -e "$entry" ] || echo "$entries" | grep -qxF -e "${entry#"$dir"/}" ||
            fail "$entry is not part of a release"
    done
    [ "$current" != "$new" ] || [ "$(hash_of "$dir/bin/kanjo-sentinel")" = "$sentinel" ] ||
        fail "only the sentinel differs, but releases are told apart by bin/kanjo: build a new version"
    echo "$current"
    # An interrupted upgrade may have switched the link without restarting the node.
    [ "$current" != "$new" ] || [ ! -e "$previous" ] || hash_of "$previous/bin/kanjo"
    ;;
inspect)
    [ "$current" != "$new" ] || dir=$previous
    [ ! -f "$dir/MANIFEST" ] || cat "$dir/MANIFEST"
    ;;
stage)
    [ "$current" != "$new" ] || exit 0
    unpack
    # Finds another architecture or a missing library while the node still runs.
    "$work/$new/bin/kanjo" --version || fail "the new bin/kanjo does not run on this host"
    rm -rf "${releases:?}/$new"
    mv "$work/$new" "$releases"
    [ ! -e /sys/fs/selinux/enforce ] || restorecon -R "$releases/$new"
    sync -f "$releases"
    ;;
services)
    # No member runs the other programs, so a release with the same bin/kanjo needs no restart.
    [ "$current" = "$new" ] || fail "$dir/bin/kanjo is not that of the release"
    unpack
    cd "$work/$new/bin"
    for name in *; do
        if [ ! -e "$dir/bin/$name" ] || diff -r "$name" "$dir/bin/$name" > /dev/null; then
            rm -r "./$name"
        elif [ -f "$name" ]; then
            "./$name" --version >&2 || fail "the new bin/$name does not run on this host"
        fi
    done
    for name in *; do
        [ -e "$name" ] || continue
        # Within one file system, so that the last step is atomic.
        rm -rf "$dir/bin/.new"
        mv "./$name" "$dir/bin/.new"
        sync -f "$dir/bin"
        [ ! -d "$dir/bin/$name" ] || rm -r "${dir:?}/bin/$name"
        mv -T "$dir/bin/.new" "$dir/bin/$name"
        [ ! -e /sys/fs/selinux/enforce ] || restorecon -R "$dir/bin/$name"
        sync -f "$dir/bin"
        echo "replaced $name"
    done
    ;;
install | restore)
    # A lost connection must not leave the node stopped, and a timed-out step may still be running.
    trap '' HUP PIPE
    mkdir -p "$releases"
    exec 9> "$releases/lock"
    flock 9
    current=$(hash_of "$dir/bin/kanjo")
    if [ "$step" = install ] && [ "$current" != "$new" ]; then
        [ -d "$releases/$new" ] || fail "the release is not staged"
        if [ ! -L "$dir" ]; then
            mv -T "$dir" "$releases/$current"
            link "$releases/$current" "$dir"
        fi
        link "$(readlink -f "$dir")" "$previous"
        link "$releases/$new" "$dir"
    elif [ "$step" = restore ] && [ "$current" = "$new" ]; then
        [ -d "$previous" ] || fail "$releases has no previous release"
        link "$(readlink -f "$previous")" "$dir"
    fi
    sh -ec "$restart" 9>&-
    ;;
esac
