package engine

import (
	"context"
	"net/http"
	"net/url"
)

// VolumeSizes asks the engine for the sizes of its volumes in bytes, by name. The size is -1 if the engine cannot
// measure it. The engine walks the files of all its local volumes, which can take minutes.
func (e *Engine) VolumeSizes(ctx context.Context) (map[string]int64, error) {
	var usage struct {
		Volumes []struct {
			Name      string
			UsageData *struct{ Size int64 }
		}
	}
	request := Request{Method: http.MethodGet, Path: "/system/df", Query: url.Values{"type": {"volume"}}}
	if err := e.Call(ctx, request, nil, &usage); err != nil {
		return nil, err
	}
	sizes := make(map[string]int64, len(usage.Volumes))
	for _, v := range usage.Volumes {
		sizes[v.Name] = -1
		if v.UsageData != nil {
			sizes[v.Name] = v.UsageData.Size
		}
	}
	return sizes, nil
}
