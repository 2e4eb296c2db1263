#!/bin/sh
# A node that runs is not restarted: those of a cluster must go one by one.
if [ -d "$DPKG_ROOT/run/systemd/system" ]; then systemctl daemon-reload || true; fi
