package main

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// visitor looks at a web site as a browser does.
type visitor struct {
	site    string
	notice  func(waited time.Duration, err error)
	slowest time.Duration // from the camera to the visitor

	mu     sync.Mutex // guards images
	images []sight
}

func (v *visitor) seen() []sight {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.images)
}

func (v *visitor) count() int { return len(v.seen()) }

// watch looks at all images until ctx ends.  When the site is gone, it tries again, as browsers do.
func (v *visitor) watch(ctx context.Context) {
	for ctx.Err() == nil {
		if err := v.follow(ctx); err != nil && ctx.Err() == nil {
			v.notice(0, err) // the site was killed; what is missed at last, compare finds
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// follow reads announcements of images, and gets each image, until something fails.
func (v *visitor) follow(ctx context.Context) error {
	last := ""
	if n := v.count(); n > 0 {
		last = fmt.Sprint(v.seen()[n-1].number)
	}
	announced, err := v.get(ctx, "/images", last)
	if err != nil {
		return err
	}
	defer announced.Close()
	lines := bufio.NewScanner(announced)
	for lines.Scan() {
		data, ok := strings.CutPrefix(lines.Text(), "data: ")
		if !ok {
			continue
		}
		var image struct {
			Number uint64
			Taken  time.Time
		}
		if err := json.Unmarshal([]byte(data), &image); err != nil {
			return err
		}
		png, err := v.get(ctx, fmt.Sprint("/images/", image.Number), "")
		if err != nil {
			return err
		}
		sum := sha256.New()
		_, err = io.Copy(sum, png)
		png.Close()
		if err != nil {
			return err
		}
		waited := time.Since(image.Taken)
		v.slowest = max(v.slowest, waited)
		v.notice(waited, nil)
		v.mu.Lock()
		v.images = append(v.images, sight{image.Number, [sha256.Size]byte(sum.Sum(nil))})
		v.mu.Unlock()
	}
	return lines.Err()
}

func (v *visitor) get(ctx context.Context, path, last string) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+v.site+path, nil)
	if err != nil {
		return nil, err
	}
	if last != "" {
		r.Header.Set("Last-Event-ID", last)
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusOK {
		answer.Body.Close()
		return nil, fmt.Errorf("%s: %s", path, answer.Status)
	}
	return answer.Body, nil
}
