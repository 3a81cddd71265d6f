//go:build linux

package upgrade_test

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

var releaseToStore = flag.String("store", "", "the commit of a release; TestStoredData_write stores its data in testdata")

// storedStateDir is the state directory of each machine. The path is the same in each lab.
const storedStateDir = "/srv/skep"

// TestStoredData_opens starts the new version on the disks of a manager and a worker that a release has left. The
// second worker, n3, is lost. So its standby cannot be renewed before the test reads it.
//
// The disks are an image of a file system, because skep identifies a directory by its inode, which an archive of files
// would lose.
func TestStoredData_opens(t *testing.T) {
	t.Parallel()
	if runtime.GOARCH != "amd64" {
		t.Skip("the stored services have an image for amd64")
	}
	for _, release := range releases() {
		t.Run("of "+release, func(t *testing.T) {
			labtest.Skip(t)
			if _, err := os.Stat(storedArchive(release)); err != nil {
				t.Fatalf("%v; create it with: go test ./test/upgrade -run TestStoredData_write -store %s", err, release)
			}
			dir := t.TempDir()
			run(t, "tar", "--extract", "--file", storedArchive(release), "--directory", dir)
			s := onDisk(t, filepath.Join(dir, "ext4.img"), 2)
			s.bootStoredDisks(t)
			s.provideStoredImage(t)
			s.configureStored(release)
			must(t, s.StartDaemons(t.Context()))
			for _, kind := range storedKindsOf(release) {
				t.Run(kind.name, func(t *testing.T) { kind.check(s, t) })
			}
		})
	}
}

// TestStoredData_write is the tool that writes the disks for TestStoredData_opens.
func TestStoredData_write(t *testing.T) {
	if *releaseToStore == "" {
		t.Skip("this is a tool, which runs only with -store")
	}
	image := labtest.DiskImage(t, "ext4", t.TempDir())
	run(t, "tune2fs", "-O", "^has_journal", image) // the journal would be most of the archive
	stored := t.Run("store", func(t *testing.T) {
		s := onDisk(t, image, 3)
		s.released = labtest.Released(t, *releaseToStore)
		s.provideStoredImage(t)
		s.UseProgram(s.released)
		s.configureStored(*releaseToStore)
		// The certificates must not expire while the image is in use. Those of the swarm's CA last 20 years.
		must(t, s.Form(t.Context(), 1, "--cert-expiry=170000h"))
		for _, kind := range storedKindsOf(*releaseToStore) {
			kind.store(s, t)
		}
		s.keepDisks(t)
	})
	if stored {
		run(t, "tar", "--create", "--sparse", "--gzip", "--file", storedArchive(*releaseToStore),
			"--directory", filepath.Dir(image), filepath.Base(image))
	}
}

// configureStored gives the daemons the flags for the data of a release.
func (s *swarm) configureStored(release string) {
	for _, n := range s.Nodes {
		n.UseStateDir(storedStateDir)
	}
	if !isBefore(release, release020) {
		s.AddFlags("--user-socket", "/run/skep-users.sock")
	}
}

func storedArchive(release string) string {
	return filepath.Join("testdata", "stored", release+".tar.gz")
}

// onDisk starts the engines of a lab in the image of a file system.
func onDisk(t *testing.T, image string, machines int) *swarm {
	t.Helper()
	point := shortTempDir(t)
	labtest.Mount(t, image, point)
	return &swarm{testCluster: newClusterIn(t, filepath.Join(point, "lab"), machines)}
}

// storedImage is the image of all stored services.
const storedImage = "stored:1"

// provideStoredImage gives each machine storedImage, storedRepository, and the program tiny in /run/programs.
//
// A stored service asks for the ID that its image had when it was stored. The ID of an image with a program would change
// with each compiler, so this image has none, and the services mount the program.
func (s *swarm) provideStoredImage(t *testing.T) {
	t.Helper()
	file := filepath.Join(s.Dir, "stored.tar")
	if err := labtest.SaveImage(file, map[string][]byte{"empty": nil}, storedImage); err != nil {
		t.Fatal(err)
	}
	if err := s.Lab.Load(t.Context(), file); err != nil {
		t.Fatal(err)
	}
	repository := filepath.Join(filepath.Dir(s.Lab.Dir()), "repository")
	must(t, os.MkdirAll(repository, 0o700))
	for _, m := range s.Lab.Machines() {
		s.skep(t, m.Name, "install", "-D", s.tiny, "/run/programs/tiny")
		s.skep(t, m.Name, "ln", "-s", repository, storedRepository)
	}
}

// keepDisks ends the lab, and leaves only the data of n1 and n2 in the image.
func (s *swarm) keepDisks(t *testing.T) {
	t.Helper()
	for _, n := range s.Nodes {
		n.Daemon.Stop(t)
	}
	s.moveData(t, s.Lab.Dir(), s.storedDir())
	if err := s.Lab.Down(t.Context()); err != nil {
		t.Fatal(err)
	}
	run(t, "sync", "--file-system", s.storedDir())
	run(t, "fstrim", filepath.Dir(s.storedDir())) // this removes deleted files from the image
}

// bootStoredDisks boots n1 and n2 again, with the data that keepDisks has left in the image.
func (s *swarm) bootStoredDisks(t *testing.T) {
	t.Helper()
	s.moveData(t, s.storedDir(), s.Lab.Dir())
	if err := s.Lab.Start(t.Context(), "n1", "n2"); err != nil {
		t.Fatal(err)
	}
}

func (s *swarm) storedDir() string { return filepath.Join(filepath.Dir(s.Lab.Dir()), "stored") }

// moveData cuts the power of n1 and n2, and moves what skep and its users store on them to another directory. Images
// and containers are left out: they belong to the engine, which may have another version in a later run.
func (s *swarm) moveData(t *testing.T, from, to string) {
	t.Helper()
	for _, machine := range []string{"n1", "n2"} {
		if err := s.Lab.Crash(t.Context(), machine); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"srv", "data/volumes", "data/engine-id", "data/skep-standby"} {
			if err := moveIfPresent(filepath.Join(from, machine, path), filepath.Join(to, machine, path)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func moveIfPresent(source, target string) error {
	if _, err := os.Stat(source); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := os.RemoveAll(target); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	return os.Rename(source, target)
}

// run runs a program on the host. The test fails if the program does.
func run(t *testing.T, program string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v: %s", program, strings.Join(args, " "), err, out)
	}
}
