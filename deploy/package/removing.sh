#!/bin/sh
# dpkg says "remove" and rpm "0" when no other version follows. The timers stay in /var/lib/carillon.
case $1 in
remove | 0) if [ -d "$DPKG_ROOT/run/systemd/system" ]; then systemctl disable --now carillon || true; fi ;;
esac
