#!/usr/bin/env bash
# etcd_name.sh VERSION DIRECTORY
# Writes the Debian package raft-server-etcd, which makes /usr/bin/etcd a link to raft-server. It diverts the program
# of etcd's package, whose unit, user and settings stay in use.
set -euo pipefail
umask 022

[ $# = 2 ] || { sed -n '2,4s/^# //p' "$0" >&2 && exit 2; }
out="$(realpath "$2")"
cd "$(dirname "$0")/../.."
root="$(mktemp -d)"
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
mkdir -p "$root"/{DEBIAN,usr/bin,usr/share/doc}
ln -s raft-server "$root/usr/bin/etcd"
ln -s raft-server "$root/usr/share/doc/raft-server-etcd"
cat >"$root/DEBIAN/control" <<END
Package: raft-server-etcd
Version: $1
Architecture: all
Section: database
Priority: optional
Maintainer: $(sed -n 's/^maintainer = "\(.*\)"/\1/p' raft-server/Cargo.toml)
Depends: raft-server (>= $1)
Description: raft-server under the name etcd
 Makes /usr/bin/etcd a link to raft-server, which then takes the flags of etcd.
 An installed etcd becomes /usr/bin/etcd.distrib until this package is removed.
END
divert='dpkg-divert --package raft-server-etcd --rename'
cat >"$root/DEBIAN/preinst" <<END
#!/bin/sh
set -e
[ "\$1" != install ] || $divert --add /usr/bin/etcd
END
cat >"$root/DEBIAN/postrm" <<END
#!/bin/sh
set -e
case "\$1" in remove | abort-install | disappear) $divert --remove /usr/bin/etcd ;; esac
END
chmod 755 "$root"/DEBIAN/{preinst,postrm}
rm -f "$out"/raft-server-etcd_*.deb
dpkg-deb --root-owner-group -Zgzip --build "$root" "$out" >/dev/null
echo "$out/raft-server-etcd_$1_all.deb"
