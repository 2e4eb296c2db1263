#!/bin/sh
# The unit needs its group. A system without this command has no systemd to run the unit either.
if command -v systemd-sysusers >/dev/null; then systemd-sysusers ${DPKG_ROOT:+"--root=$DPKG_ROOT"} carillon.conf; fi
# node.env may hold keys. An upgrade keeps the mode of the old file, also in the copies that dpkg and rpm put beside it.
for file in "$DPKG_ROOT"/etc/carillon/node.env*; do if [ -f "$file" ]; then chmod go= "$file"; fi; done
# A node that runs is not restarted: those of a cluster must go one by one.
if [ -d "$DPKG_ROOT/run/systemd/system" ]; then systemctl daemon-reload || true; fi
