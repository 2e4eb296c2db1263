# The deb and the rpm. build.sh runs nFPM in a folder with these files.
name: carillon
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: net
maintainer: The Carillon authors
homepage: https://github.com/carillon-timers/carillon
description: |-
  Distributed timer service
  Calls back at a given time with a payload, for millions of timers, while machines die.
contents:
  - {src: carillon, dst: /usr/bin/carillon}
  - {src: carillon.service, dst: /usr/lib/systemd/system/carillon.service}
  - {src: secrets.conf, dst: /usr/lib/systemd/system/carillon.service.d/secrets.conf}
  - {src: sysusers.conf, dst: /usr/lib/sysusers.d/carillon.conf}
  - {src: share-secrets.sh, dst: /usr/lib/carillon/share-secrets}
  - {src: node.env, dst: /etc/carillon/node.env, type: config|noreplace, file_info: {mode: 0600}} # it may hold keys
  - {src: man/*, dst: /usr/share/man/man1/}
  - {src: extras/*, dst: /usr/share/carillon} # a slash at the end would flatten the folders of the SDKs
  - {src: README.md, dst: /usr/share/doc/carillon/README.md}
  - {src: completions/carillon.bash, dst: /usr/share/bash-completion/completions/carillon}
  - {src: completions/carillon.fish, dst: /usr/share/fish/vendor_completions.d/carillon.fish}
  - {src: completions/carillon.zsh, dst: /usr/share/zsh/vendor-completions/_carillon, packager: deb}
  - {src: completions/carillon.zsh, dst: /usr/share/zsh/site-functions/_carillon, packager: rpm}
scripts:
  postinstall: ../installed.sh
  preremove: ../removing.sh
