# What "make packages" puts into the packages for Debian and Red Hat, in the format of nfpm
# (https://nfpm.goreleaser.com/configuration). The directory ${STAGE} holds the files that are made: the
# program, manual pages, shell completion, licences and the bill of materials.
name: pyro-cluster
arch: ${ARCH}
version: ${VERSION}
version_schema: none # it was made to sort well in both formats
release: "1"
section: net
maintainer: The pyro-cluster authors <pyro-cluster@users.noreply.github.com>
vendor: The pyro-cluster authors
homepage: https://github.com/pyro-cluster/pyro-cluster
license: MIT
description: |
  Highly available Pyro: a replicated name server and object groups
  Pyro (Python Remote Objects) lets programs call objects on other machines by
  name. pyro-cluster does the same for Go and Python programs, and keeps working
  when machines die. Its name server runs on several nodes that agree by Raft.
  .
  The package has the program, and a service that runs one node.

contents:
- {src: "${STAGE}/usr", dst: /usr, type: tree, expand: true}
- {src: "${STAGE}/zsh/_pyro-cluster", dst: /usr/share/zsh/vendor-completions/_pyro-cluster, expand: true, packager: deb}
- {src: "${STAGE}/zsh/_pyro-cluster", dst: /usr/share/zsh/site-functions/_pyro-cluster, expand: true, packager: rpm}
- {src: deploy/linux/pyro-cluster.service, dst: /usr/lib/systemd/system/pyro-cluster.service, file_info: {mode: 0644}}
- {src: deploy/linux/check-upgrade, dst: /usr/lib/pyro-cluster/check-upgrade, file_info: {mode: 0755}}
- {src: deploy/linux/config.yaml, dst: /etc/pyro-cluster/config.yaml, type: config|noreplace, file_info: {mode: 0644}}

overrides:
  deb:
    depends: [passwd] # useradd
    scripts:
      postinstall: deploy/linux/deb/postinst
      preremove: deploy/linux/deb/prerm
      postremove: deploy/linux/deb/postrm
  rpm:
    depends: [shadow-utils, util-linux, findutils] # useradd, runuser, xargs
    scripts:
      preinstall: deploy/linux/rpm/pre
      postinstall: deploy/linux/rpm/post
      preremove: deploy/linux/rpm/preun
      postremove: deploy/linux/rpm/postun

rpm:
  group: Unspecified
  summary: "Highly available Pyro: a replicated name server and object groups"
  buildhost: localhost # the same package wherever it is made
  scripts:
    posttrans: deploy/linux/rpm/posttrans
