# Installs the package that was uploaded. Its own script restarts skep, if that runs. Values: format.
package=/var/cache/skep-install.$format
mv /var/cache/skep-install.upload "$package"
if [ "$format" = deb ]; then
	apt_install --no-install-recommends "$package"
else
	dnf install --assumeyes --setopt=install_weak_deps=False "$package"
fi
rm "$package"
