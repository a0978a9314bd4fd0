#!/bin/sh
# Installs this folder on @HOST@, and starts the node unless it runs. Run it there as root.
# With --restore, it first restores the node from the bucket.
set -eu
config=@CONFIG@ data=@DATA@ remote=@REMOTE@
PATH=$PATH:/usr/local/bin:/usr/sbin
cd "$(dirname "$0")"

fail() {
    echo "install: $*" >&2
    exit 1
}

case "$*" in
    "") ;;
    --restore) [ -n "$remote" ] || fail "this cluster has no bucket to restore from" ;;
    *) fail "unexpected argument '$*'; the only option is --restore" ;;
esac
[ "$(id -u)" = 0 ] || fail "this needs root; run it with sudo"
command -v ottla > /dev/null || fail "ottla is not installed; install its package first"
for meta in "$data/meta.properties" "$data/metadata/meta.properties"; do
    if [ -e "$meta" ] && [ "$(grep -cxF -e node.id=@NODE@ -e cluster.id=@CLUSTER@ "$meta")" != 2 ]; then
        fail "$data belongs to another node or cluster; use that node's folder, or stop it and move the data away"
    fi
done

id ottla > /dev/null 2>&1 || useradd --system --user-group --shell /usr/sbin/nologin ottla
group=$(id -g ottla)
[ -d "$config" ] || install -d -m 755 "$config"
install -d -m 750 -o ottla -g "$group" "$data"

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
            echo "Kept your edits of $target. The folder's version is $target.new." >&2
            return
        elif [ "${1%.pem}" = "$1" ] && [ "$1" != client.properties ]; then
            echo "$target has changed. Restart the nodes one by one to apply it."
        fi
    fi
    put "$1" "$target" "$3"
    put "$1" "$installed" 600
}

for file in *.pem *.properties; do
    update "$file" "$config" 640
done
update ottla.service /etc/systemd/system 644

if [ $# != 0 ]; then
    cd /
    HOME=/ setpriv --reuid=ottla --regid="$group" --clear-groups \
        ottla restore --from "$remote" --config "$config/server.properties" --yes ||
        fail "the restore failed; if the id was used before, run 'ottla cluster init DIR --new-id' and copy the folders again"
fi

systemctl daemon-reload
systemctl enable --now ottla
echo "Installed node @NODE@. 'journalctl -fu ottla' shows its log."
