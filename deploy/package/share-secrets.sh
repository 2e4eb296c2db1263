#!/bin/sh
# Lets a group read the files in a directory. It leaves out links, and the key of the CA, which no node needs.
#   share-secrets DIRECTORY GROUP
set -eu
find -H "$1" ! -type l ! -name ca.key -exec chgrp "$2" {} + -exec chmod g=rX {} +
