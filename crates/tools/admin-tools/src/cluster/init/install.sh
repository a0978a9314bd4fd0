#!/bin/sh
# Installs this folder on @HOST@, and starts the node unless it runs. Run it there as root.
# It succeeds only if the node then runs, or waits for the other nodes.
# With --clean-up, it deletes this copy of the folder, which has secrets, even after a failure.
# With --restore, it first restores the node from the bucket. --keep-expired is passed on to that.
# With --restore --dry-run, it installs the files and shows the backup, but starts nothing.
# With --skip-host-check, it installs although this machine does not have that name or address.
set -eu
host=@HOST@ config=@CONFIG@ data=@DATA@ remote=@REMOTE@
units=/etc/systemd/system state=/var/lib/ottla-state
PATH=$PATH:/usr/local/bin:/usr/sbin
cd "$(dirname "$0")"
folder=$(pwd -P)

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

# Succeeds unless this is the folder that `ottla cluster init` has written, or one with other files.
is_copy() {
    [ "${folder##*/}" = "$host" ] && [ ! -e "$folder/../../cluster.json" ] &&
        [ "$folder" != "$(cd "$config" 2> /dev/null && pwd -P)" ] && [ -z "$(find "$folder" -mindepth 1 -type d)" ]
}

cleans_up='' restores='' keep_expired='' dry_run='' is_right_machine='' has_data=''
for option; do
    case "$option" in
        --clean-up) cleans_up=yes ;;
        --restore) restores=yes ;;
        --keep-expired) keep_expired=yes ;;
        --dry-run) dry_run=yes ;;
        --skip-host-check) is_right_machine=yes ;;
        *) fail "unexpected argument '$option'; the options are --clean-up, --restore, --keep-expired, --dry-run and --skip-host-check" ;;
    esac
done
if [ -n "$cleans_up" ]; then
    is_copy || fail "--clean-up deletes only a copy of nodes/$host, under that name; run this without it"
    trap 'cd / && rm -r "$folder"' EXIT
    trap 'exit 1' HUP INT TERM
fi
[ -z "$restores" ] || [ -n "$remote" ] || fail "this cluster has no bucket to restore from"
[ -z "$keep_expired" ] || [ -n "$restores" ] || fail "--keep-expired needs --restore"
[ -z "$dry_run" ] || [ -n "$restores" ] || fail "--dry-run needs --restore"
[ "$(id -u)" = 0 ] || fail "this needs root; run it with sudo"
for meta in "$data/metadata/meta.properties" "$data/meta.properties"; do
    [ -e "$meta" ] || continue
    if [ "$(grep -cxF -e node.id=@NODE@ -e cluster.id=@CLUSTER@ "$meta")" != 2 ]; then
        fail "$data belongs to another node or cluster; use that node's folder, or stop it and move the data away"
    fi
    is_right_machine=yes has_data=yes
    break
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

# A file without a node id is not an edit of the folder's, but a single node's.
may_run=$has_data
if [ -e "$config/server.properties" ] && ! grep -q '^ *node\.id *=' "$config/server.properties"; then
    rm -f "$config/.server.properties.installed"
    may_run=''
fi
for file in *.pem *.properties; do
    update "$file" "$config" 640
done
ids=$(tr -d ' \t\r' < "$config/server.properties" | grep -E '^(node|format\.cluster)\.id=' | LC_ALL=C sort -u | tr '\n' ' ')
[ "$ids" = "format.cluster.id=@CLUSTER@ node.id=@NODE@ " ] ||
    fail "the edited $config/server.properties is for another node or cluster; set node.id=@NODE@ and format.cluster.id=@CLUSTER@ there, or delete it"

restore() (
    cd /
    as_ottla ottla restore --from "$remote" --config "$config/server.properties" "$@" ${keep_expired:+--keep-expired}
)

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

generated_unit() {
    cat << 'END'
@UNIT@
END
}

# Where a package has the unit, the folder only adds its paths, so upgrades bring the unit's fixes.
copy=$units/ottla.service packaged=/usr/local/lib/systemd/system/ottla.service
[ -e "$packaged" ] || packaged=/lib/systemd/system/ottla.service
is_whole=''
if [ ! -e "$packaged" ]; then
    is_whole=yes
elif ! generated_unit | cmp -s - ottla.service; then
    echo "The folder's ottla.service has edits, which a machine with the drop-in does not get. Move them to the folder's 00-cluster.conf, delete ottla.service, and run 'ottla cluster init' again." >&2
    [ -e "$copy.d/00-cluster.conf" ] || is_whole=yes
fi
# A whole unit that this script has installed stays, because the drop-in would replace an edited ExecStart.
if [ -n "$is_whole" ] || { [ -f "$copy" ] && [ -e "$config/.ottla.service.installed" ]; }; then
    update ottla.service "$units" 644
else
    install -d -m 755 "$copy.d"
    update 00-cluster.conf "$copy.d" 644
fi
if [ -e "$packaged" ] && [ -f "$copy" ] && [ ! -L "$copy" ]; then
    echo "$copy hides the package's unit and its fixes. Move your changes to 'systemctl edit ottla', delete it, and run this again." >&2
fi

# The node refuses an empty directory if its data was on another disk, which may only be unmounted.
# But a mounted disk without any file is a new one.
if [ -z "$has_data" ] && disk=$(findmnt --noheadings --first-only --output TARGET --target "$data") &&
    [ -z "$(find "$disk" -xdev -type f -print -quit)" ]; then
    as_ottla rm -rf "$state/ottla/disks"
fi

systemctl daemon-reload
systemctl enable ottla
sync -f "$config" "$units"
# Without this node's data and properties, whatever runs under the unit is another node.
[ -n "$may_run" ] && systemctl --quiet is-active ottla || systemctl restart ottla

property() { systemctl show --property "$1" --value ottla; }
invocation=$(property InvocationID) pid=$(property ExecMainPID)
if [ -z "$invocation" ] && systemctl --quiet is-active ottla; then
    echo "Installed node @NODE@, but did not start it, because systemd does not run here."
    exit
fi
property ExecStart | grep -qF "$config/server.properties" ||
    echo "The unit's ExecStart does not name $config/server.properties. See 'systemctl cat ottla'." >&2

log() { journalctl --quiet --no-pager --output cat "$@"; }
has_logged() { log "_SYSTEMD_INVOCATION_ID=$invocation" | grep -qE "$1"; }

# Prints the node's last lines, or systemd's if it could not run the node, and fails.
fail_with_log() {
    journalctl --sync || :
    # A line that journald reads only after the node's exit has no invocation id.
    {
        log --boot "_SYSTEMD_INVOCATION_ID=$invocation" + _SYSTEMD_UNIT=ottla.service "_PID=$pid" | grep . ||
            log "INVOCATION_ID=$invocation"
    } | tail -n 3 >&2
    fail "node @NODE@ $1, for the reason above. Fix it, and run this again; 'journalctl -u ottla' has the whole log"
}

# Prints how long the node's process has run. An old one's first lines may have left the journal.
age_seconds() {
    echo $(($(cut -d . -f 1 /proc/uptime) - $(property ExecMainStartTimestampMonotonic) / 1000000))
}

seconds=0
while :; do
    [ "$(property InvocationID)" = "$invocation" ] && systemctl --quiet is-active ottla ||
        fail_with_log "has exited"

    if { [ -n "$may_run" ] && [ "$(age_seconds)" -gt 600 ]; } || has_logged '^ottla ready on '; then
        outcome=runs
        break
    fi
    # The last node to start waits too, for a moment.
    if [ $seconds -ge 8 ] && has_logged 'is empty and waits for|no active controller can be reached' &&
        ! has_logged 'registered as broker|refuses to register|previous session of|broker [0-9]+ waits'; then
        outcome='waits for the other nodes'
        break
    fi

    [ $((seconds += 1)) -le 180 ] || fail_with_log "is not ready after three minutes"
    sleep 1
done

echo "Installed node @NODE@, which $outcome. 'journalctl -fu ottla' shows its log."
[ -n "$cleans_up" ] || ! is_copy || echo "Delete $folder, which has secrets, or use --clean-up." >&2
