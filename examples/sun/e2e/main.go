// Command e2e runs the whole example on this machine, restarts each program of it by kill -9, and
// checks that the visitors of both web sites saw each picture, once and in order.
package main

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/internal/stage"
	"github.com/pyro-cluster/pyro-cluster/examples/sun"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

const (
	every = 400 * time.Millisecond // the camera takes a picture
	late  = time.Minute            // is too late for a picture
)

func main() { stage.Main(tell) }

func tell(ctx context.Context, s *stage.Stage) error {
	if err := s.StartNodes(ctx, 3); err != nil {
		return err
	}
	var sites [2]string
	for i := range sites {
		port, claim, err := spawn.ClaimPort() // a site has the same one when it starts again
		if err != nil {
			return err
		}
		defer claim.Close()
		sites[i] = fmt.Sprint("127.0.0.1:", port)
	}
	archived := filepath.Join(s.Dir, "archive")
	var started []*stage.Program
	for _, p := range []struct {
		name    string
		command []string
	}{
		{"camera", []string{"camera", "-every", every.String()}},
		{"darkroom", []string{"darkroom"}},
		{"archive", []string{"examples/sun/archive.py", archived}},
		{"site 1", []string{"site", "-listen", sites[0]}},
		{"site 2", []string{"site", "-listen", sites[1]}},
	} {
		program, err := s.Serve(ctx, p.name, p.command...)
		if err != nil {
			return err
		}
		started = append(started, program)
	}
	camera, darkroom, archive, site1, site2 := started[0], started[1], started[2], started[3], started[4]
	s.Say("look at http://%s/ and http://%s/", sites[0], sites[1])

	visiting, leave := context.WithCancel(ctx)
	defer leave()
	var visitors [len(sites)]visitor
	var wg sync.WaitGroup
	for i := range visitors {
		visitors[i] = visitor{site: sites[i], notice: s.Notice}
		wg.Go(func() { visitors[i].watch(visiting) })
	}
	status := func() string {
		return fmt.Sprintf("images seen: %d at site 1, %d at site 2", visitors[0].count(), visitors[1].count())
	}
	var taken logbook
	taken.follow(ctx, camera.Process)
	if err := s.Play(ctx, status,
		stage.Scene{At: 2 * time.Second, What: "the camera is killed and started again", Do: func(scene context.Context) error {
			if err := stage.Restart(camera)(scene); err != nil {
				return err
			}
			taken.follow(ctx, camera.Process)
			return nil
		}},
		stage.Scene{At: 5 * time.Second, What: "the darkroom is killed and started again", Do: stage.Restart(darkroom)},
		stage.Scene{At: 8 * time.Second, What: "the archive is killed and started again", Do: stage.Restart(archive)},
		stage.Scene{At: 11 * time.Second, What: "site 1 is killed and started again", Do: stage.Restart(site1)},
		stage.Scene{At: 14 * time.Second, What: "site 2 is killed and started again", Do: stage.Restart(site2)},
		stage.Scene{At: 17 * time.Second, What: "the darkroom hangs, and a second one is started", Do: func(ctx context.Context) error {
			if err := darkroom.Signal(spawn.Pause); err != nil {
				return err
			}
			_, err := s.Serve(ctx, "darkroom 2", "darkroom")
			return err
		}},
		stage.Scene{At: 20 * time.Second, What: "the first darkroom goes on, beside the second one", Do: func(context.Context) error { return darkroom.Signal(spawn.Resume) }},
		stage.Scene{At: 23 * time.Second, What: "the leader is killed", Do: s.KillLeader},
		stage.Scene{At: 26 * time.Second, What: "the end"},
	); err != nil {
		return err
	}

	if err := camera.End(syscall.SIGTERM); err != nil {
		return err
	}
	last, lost := taken.check()
	want, err := developed(last)
	if err != nil {
		return err
	}
	files := func() (seen []sight) { return readArchive(archived) }
	await(ctx, len(want), visitors[0].seen, visitors[1].seen, files)
	leave()
	wg.Wait()
	s.PrintTable()
	s.Say("%d pictures were taken, of %d KiB each", len(want), sun.Size*sun.Size>>10)
	s.Promise("no picture of the camera was lost", lost)
	s.Promise("site 1 showed each picture, in order", compare(visitors[0].seen(), want))
	s.Promise("site 2 showed each picture, in order", compare(visitors[1].seen(), want))
	s.Promise("the archive has each picture", compare(files(), want))
	slowest := max(visitors[0].slowest, visitors[1].slowest)
	var tooLate error
	if slowest > late {
		tooLate = fmt.Errorf("one took %v", slowest)
	}
	s.Promise("each picture was on the web within a minute", tooLate)
	return nil
}
