#!/bin/sh
# Prints the licences and notices of all that the program contains beside skep's own code: Go's standard library, the
# linked modules, and embedded files. GOOS and GOARCH select the target. Run it in the root of the source tree.
set -eu

# texts prints the paths of the licences and notices in a directory.
texts() {
	find "$1/" -maxdepth 1 -type f \( -iname '*licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' -o -iname 'patents*' \) \
		! -name '*.go' ! -name '*.sh' ! -name '*.license' | LC_ALL=C sort
}

# section prints the texts of a directory under a title: section TITLE DIRECTORY
section() {
	texts "$2" | while read -r file; do
		printf '\n==== %s: %s ====\n\n' "$1" "${file##*/}"
		cat "$file"
	done
}

# required is like section, but fails if the directory has no licence.
required() {
	texts "$2" | grep -qiE '(licen[cs]e|copying)[^/]*$' || {
		echo "skep: $1 has no licence file in $2" >&2
		exit 1
	}
	section "$@"
}

modules=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/skep)
# A package may have a licence of its own, such as code that its module has taken from elsewhere.
packages=$(go list -deps -f '{{if and .Module (ne .Dir .Module.Dir)}}{{.ImportPath}} {{.Dir}}{{end}}' ./cmd/skep)
embedded=$(go list -deps -f '{{if and .Module .Module.Main}}{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}' ./cmd/skep)

echo "skep contains the following software of others."
required "Go $(go env GOVERSION)" "$(go env GOROOT)"
echo "$modules" | LC_ALL=C sort -u | while read -r module directory; do
	required "$module" "$directory"
done
echo "$packages" | LC_ALL=C sort | while read -r package directory; do
	section "$package" "$directory"
done
echo "$embedded" | sed 's|/[^/]*$||' | LC_ALL=C sort -u | while read -r directory; do
	section "${directory#"$PWD"/}" "$directory"
done
