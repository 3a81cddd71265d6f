package pages

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"sync"
)

//go:embed static
var assetFiles embed.FS

var assetHash = sync.OnceValue(func() string { return HashOf(assetFiles) })

// HashOf returns a hash of the contents of files. With it in their address, browsers can cache them forever.
func HashOf(files fs.FS) string {
	sum := sha256.New()
	_ = fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			text, _ := fs.ReadFile(files, path)
			_, _ = sum.Write(text)
		}
		return err
	})
	return hex.EncodeToString(sum.Sum(nil)[:6])
}

// static returns the address of an asset.
func static(name string) string { return "/static/" + assetHash() + "/" + name }

func serveStatic(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	http.ServeFileFS(w, r, assetFiles, "static/"+r.PathValue("file"))
}
