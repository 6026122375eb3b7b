# Cargo has already built and stripped the binary, so rpmbuild only packages the prepared files.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# Make the package reproducible, and use a compression that all current rpm versions can read.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _binary_payload w@compression@.xzdio
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm

Name: vip-elector
Version: @version@
Release: 1
Summary: Decides through Consul or etcd which host holds a virtual IP
License: MIT
URL: @homepage@
Packager: @maintainer@

%description
A daemon that runs on each host. The healthy hosts compete for a lock in
Consul or etcd, and the winner gets the virtual IP, which either vip-elector
or vip-manager adds to the interface.

At most one host has the virtual IP, even if the daemon is killed or frozen,
a host is cut off, or the store is unreachable.

%install
mkdir -p %{buildroot}
cp -a @tree@/. %{buildroot}/

%post
@after-install@
%preun
@before-remove@
%postun
@after-remove@
%files
/usr/bin/vip-elector
/usr/bin/vip-elector-renew
/usr/lib/systemd/system/vip-elector*
%dir /etc/vip-elector
%dir /etc/vip-elector/follow
%config(noreplace) /etc/vip-elector/vip.yml
/usr/share/man/man8/vip-elector.8.gz
/usr/share/bash-completion/completions/vip-elector
/usr/share/zsh/site-functions/_vip-elector
/usr/share/fish/vendor_completions.d/vip-elector.fish
%doc /usr/share/doc/vip-elector

%changelog
* @date@ @maintainer@ - @version@-1
- Version @version@ of vip-elector: see CHANGELOG.md.
