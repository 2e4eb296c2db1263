#!/bin/sh
# The unit needs its group. A system without this command has no systemd to run the unit either.
if command -v systemd-sysusers >/dev/null; then systemd-sysusers ${DPKG_ROOT:+"--root=$DPKG_ROOT"} carillon.conf; fi
# A node that runs is not restarted: those of a cluster must go one by one.
if [ -d "$DPKG_ROOT/run/systemd/system" ]; then systemctl daemon-reload || true; fi
