#!/bin/bash
# Stands in for the programs that docs/broker/three-machines.md and the install script call.
# three_machines.py links it under each name. /mnt is the directory that all machines share.
set -eu

unit() { sed -n "s/^$1=//p" /etc/systemd/system/ottla.service; }
is_running() { [ -e /var/lib/pid ] && kill -0 "$(cat /var/lib/pid)" 2> /dev/null; }

start() {
    user=$(unit User)
    for name in $(unit StateDirectory); do install -d -m "$(unit StateDirectoryMode)" -o "$user" -g "$user" "/var/lib/$name"; done
    umask "$(unit UMask)"
    cd /
    # shellcheck disable=SC2046 # The unit's values are lists of words.
    setsid setpriv --reuid="$user" --regid="$user" --clear-groups \
        env -i PATH=/usr/local/bin:/usr/bin "HOME=/home/$user" $(unit Environment) $(unit ExecStart) \
        < /dev/null >> "/mnt/$(cat /etc/name).log" 2>&1 &
    echo $! > /var/lib/pid
}

case "${0##*/} $*" in
    "ssh -t "*)
        exec nsenter -t "$(cat "${0%/*}/../$2.pid")" --net --mount --uts \
            env -i HOME=/home PATH=/mnt/bin:/usr/local/bin:/usr/bin:/bin sh -c "cd; ${*:3}" ;;
    "scp -r "*:)
        host=${!#}
        cp -r "${@:2:$#-2}" "/proc/$(cat "${0%/*}/../${host%:}.pid")/root/home" ;;
    "sudo "*) exec "$@" ;;
    # Like the tar, this package creates no user.
    "apt install -y ./ottla.deb") [ -e ottla.deb ] && ln -sf /opt/ottla /usr/local/bin/ottla ;;
    "useradd "*" ottla")
        echo ottla:x:987:987::/home/ottla:/usr/sbin/nologin >> /etc/passwd
        echo ottla:x:987: >> /etc/group ;;
    "systemctl daemon-reload") ;;
    "systemctl enable --now ottla") is_running || start ;;
    "systemctl restart ottla")
        kill "$(cat /var/lib/pid)"
        while is_running; do sleep 0.1; done
        start ;;
    *) echo "no stand-in for: ${0##*/} $*" >&2; exit 1 ;;
esac
