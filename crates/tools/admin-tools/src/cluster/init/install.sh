#!/bin/sh
# Installs this folder on @HOST@, and starts the node unless it runs. Run it there as root.
# With --restore, it first restores the node from the bucket. --keep-expired is passed on to that.
# With --restore --dry-run, it installs the files and shows the backup, but starts nothing.
# With --skip-host-check, it installs although this machine does not have that name or address.
set -eu
host=@HOST@ config=@CONFIG@ data=@DATA@ remote=@REMOTE@
PATH=$PATH:/usr/local/bin:/usr/sbin
cd "$(dirname "$0")"

fail() {
    echo "install: $*" >&2
    exit 1
}

# Succeeds if the host is this machine's name, or resolves to one of its addresses.
is_this_machine() {
    case "$(uname -n | tr '[:upper:]' '[:lower:]')" in
        "$host" | "$host".* | "${host%%.*}") return 0 ;;
    esac
    own=" $({ ip -o address || hostname -I || :; } 2> /dev/null | tr '/\n' '  ') "
    for address in "$host" $(getent ahosts "$host" 2> /dev/null | cut -d ' ' -f 1); do
        case "$address" in 127.*.*.*) return 0 ;; esac
        case "$own" in *" $address "*) return 0 ;; esac
    done
    return 1
}

restores='' keep_expired='' dry_run='' is_right_machine='' has_data=''
for option; do
    case "$option" in
        --restore) restores=yes ;;
        --keep-expired) keep_expired=yes ;;
        --dry-run) dry_run=yes ;;
        --skip-host-check) is_right_machine=yes ;;
        *) fail "unexpected argument '$option'; the options are --restore, --keep-expired, --dry-run and --skip-host-check" ;;
    esac
done
[ -z "$restores" ] || [ -n "$remote" ] || fail "this cluster has no bucket to restore from"
[ -z "$keep_expired" ] || [ -n "$restores" ] || fail "--keep-expired needs --restore"
[ -z "$dry_run" ] || [ -n "$restores" ] || fail "--dry-run needs --restore"
[ "$(id -u)" = 0 ] || fail "this needs root; run it with sudo"
for meta in "$data/meta.properties" "$data/metadata/meta.properties"; do
    [ -e "$meta" ] || continue
    if [ "$(grep -cxF -e node.id=@NODE@ -e cluster.id=@CLUSTER@ "$meta")" != 2 ]; then
        fail "$data belongs to another node or cluster; use that node's folder, or stop it and move the data away"
    fi
    is_right_machine=yes has_data=yes
done
# On an empty disk, another node's folder would start a second node with that id and that vote.
[ -n "$is_right_machine" ] || is_this_machine ||
    fail "this folder is for $host, which is not a name or address of this machine; use this machine's folder, or add --skip-host-check if $host leads here through NAT or a load balancer"
command -v ottla > /dev/null || fail "ottla is not installed; install its package first"

id ottla > /dev/null 2>&1 || useradd --system --user-group --shell /usr/sbin/nologin ottla
group=$(id -g ottla)
[ -d "$config" ] || install -d -m 755 "$config"
install -d -m 750 -o ottla -g "$group" "$data"
as_ottla() { HOME=/ setpriv --reuid=ottla --regid="$group" --clear-groups "$@"; }
if command -v setpriv > /dev/null && ! as_ottla test -w "$data" -a -x "$config"; then
    fail "the user ottla cannot reach $data or $config; let it enter the directories above them (chmod o+x)"
fi

# put FILE TARGET MODE replaces a file atomically, because a running node reloads its certificate.
put() {
    install -m "$3" -g "$group" "$1" "$2.unfinished"
    mv "$2.unfinished" "$2"
}

# update FILE DIRECTORY MODE keeps a file that was edited since this script installed it.
update() {
    target=$2/$1 installed=$config/.$1.installed
    if [ -e "$target" ] && ! cmp -s "$1" "$target"; then
        if [ ! -e "$installed" ]; then
            cp -p "$target" "$target.old"
            echo "Saved the earlier $target as $target.old."
        elif ! cmp -s "$installed" "$target"; then
            put "$1" "$target.new" "$3"
            echo "Kept your edits of $target. The folder's version is $target.new, and has no effect until you merge it. To get updates again, move your edits to the folder, delete $target and run this again." >&2
            return
        elif [ "${1%.pem}" = "$1" ] && [ "$1" != client.properties ]; then
            echo "$target has changed. Restart the nodes one by one to apply it."
        fi
    fi
    put "$1" "$target" "$3"
    put "$1" "$installed" 600
    rm -f "$target.new"
}

for file in *.pem *.properties; do
    update "$file" "$config" 640
done
update ottla.service /etc/systemd/system 644
if grep -E '^(node|format\.cluster)\.id=' "$config/server.properties" | grep -qvxF -e node.id=@NODE@ -e format.cluster.id=@CLUSTER@; then
    fail "the edited $config/server.properties is for another node or cluster; set node.id=@NODE@ and format.cluster.id=@CLUSTER@ there"
fi

restore() {
    cd /
    as_ottla ottla restore --from "$remote" --config "$config/server.properties" "$@" ${keep_expired:+--keep-expired}
}

# The file .restored tells a finished restore from a node that has started empty under the same id.
if [ -n "$dry_run" ]; then
    restore --dry-run
    exit
elif [ -n "$restores" ] && [ -n "$has_data" ] && grep -qsxF -e @CLUSTER@ "$config/.restored"; then
    echo "Node @NODE@ is already restored."
elif [ -n "$restores" ]; then
    rm -f "$config/.restored"
    restore --yes ||
        fail "the restore failed; fix the cause and run this again. Only if the cluster id was rejected, run 'ottla cluster init DIR --new-id' and copy the folders again"
    echo @CLUSTER@ > "$config/.restored"
fi

systemctl daemon-reload
systemctl enable --now ottla
echo "Installed node @NODE@. 'journalctl -fu ottla' shows its log."
