# Packs the files in %%{tree} as they are: the binary may be for another architecture.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio

Name: evermind
Version: %{evermind_version}
Release: 1
Summary: Replicated lock server with leases and fencing tokens
License: Apache-2.0 OR MIT
AutoReqProv: no
Requires(pre): /usr/sbin/useradd

%description
Evermind grants distributed locks over HTTP and JSON. Every grant is on the
disks of a majority of the nodes before a client learns of it.

This package has the server and its command-line tools.

%install
cp -a "%{tree}/." "%{buildroot}"

%pre
getent passwd evermind >/dev/null ||
    useradd --system --user-group --home-dir /var/lib/evermind --shell /sbin/nologin evermind

%post
# An upgrade does not restart the node: nodes must restart one at a time.
if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi

%preun
# The user, the data and node.toml stay: the cluster may still count on this node.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl disable --now evermind.service || :; fi

%files
%dir /etc/evermind
/usr/bin/evermind
/usr/lib/systemd/system/evermind.service
/usr/share/bash-completion/completions/evermind
/usr/share/fish/vendor_completions.d/evermind.fish
/usr/share/zsh/site-functions/_evermind
%doc /usr/share/man/man1/*
%license /usr/share/licenses/evermind
%doc /usr/share/doc/evermind
