// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"trefoil.example/jepsen/report"
)

// book has what was found, and keeps the files of -out in step with it.
type book struct {
	out    string
	matrix bool
	run    *report.Run
	left   int // tests that are to be done
	began  time.Time
	done   int // tests since then
}

// open makes -out ready. With -matrix the tests in it count, and the program is copied: a build while it runs changes nothing.
func open(o *options, all []planned) (*book, error) {
	if err := isOurs(o.out); err != nil {
		return nil, err
	}
	digest, err := digestOf(o.server)
	if err != nil {
		return nil, err
	}
	b := &book{out: o.out, matrix: o.matrix, began: time.Now()}
	b.run = &report.Run{Command: strings.Join(append([]string{"jepsen/run"}, words(os.Args[1:])...), " "), Program: o.server, Digest: digest, Began: b.began, Ended: b.began}
	if o.matrix {
		err = b.goOn(o)
	} else {
		err = os.RemoveAll(o.out)
	}
	if err := errors.Join(err, os.MkdirAll(o.out, 0o755)); err != nil {
		return nil, err
	}
	for _, p := range all {
		if !b.hasPassed(p) {
			b.left++
		}
	}
	if passed := len(all) - b.left; passed > 0 {
		fmt.Printf("%d of %d tests have passed before, with this program\n", passed, len(all))
	}
	return b, b.run.Save(o.out)
}

// isOurs: what is emptied must hold nothing but results.
func isOurs(folder string) error {
	files, err := os.ReadDir(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(files) == 0 {
		return err
	}
	if _, err := os.Stat(folder + "/results.json"); err != nil {
		return fmt.Errorf("-out: %s has other files than results; name a new folder, or remove it", folder)
	}
	return nil
}

func digestOf(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return hex.EncodeToString(hash.Sum(nil)), err
}

// again is the command that does a test again: the flags that were given, but for those that say which tests, and where.
func again(p planned, seed uint64) string {
	line := []string{"jepsen/run", "-workload", p.load, "-nemesis", strings.Join(p.faults, ",")}
	if len(p.faults) > 1 {
		line = append(line, "-mix")
	}
	line = append(line, "-seed", fmt.Sprint(seed))
	flag.Visit(func(f *flag.Flag) {
		if !slices.Contains([]string{"workload", "nemesis", "mix", "seed", "sample", "out", "matrix"}, f.Name) {
			line = append(line, "-"+f.Name, f.Value.String())
		}
	})
	return strings.Join(words(line), " ")
}

// words as a shell reads them.
func words(all []string) []string {
	var quoted []string
	for _, word := range all {
		if word == "" || strings.ContainsFunc(word, func(r rune) bool { return !strings.ContainsRune("-_./,:=+@%", r) && !isAlphanumeric(r) }) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		quoted = append(quoted, word)
	}
	return quoted
}

func isAlphanumeric(r rune) bool {
	return r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
}

// add keeps a test and says how it went. Of one that has passed, nodes' disks go; with -matrix all does.
func (b *book) add(t report.Test) error {
	folder := t.Folder
	var err error
	switch {
	case !t.Passed():
		alone := *b.run
		alone.Tests, alone.Ended = []report.Test{t}, time.Now()
		err = alone.Save(folder)
	case b.matrix:
		t.Folder = ""
		err = os.RemoveAll(folder)
	default:
		err = prune(folder)
	}
	b.run.Tests = append(b.run.Tests, t)
	b.run.Ended = time.Now()
	b.left--
	b.done++
	b.say(t)
	return errors.Join(err, b.run.Save(b.out))
}

// prune leaves histories and logs.
func prune(folder string) error {
	return filepath.WalkDir(folder, func(path string, file fs.DirEntry, err error) error {
		if err != nil || file.IsDir() || file.Name() == "log" || strings.HasPrefix(file.Name(), "history.") {
			return err
		}
		return os.Remove(path)
	})
}

// rough has minutes, or seconds where there are few minutes.
func rough(d time.Duration) time.Duration {
	if d > 10*time.Minute {
		return d.Round(time.Minute)
	}
	return d.Round(time.Second)
}

func (b *book) say(t report.Test) {
	word, progress := "ok", ""
	if !t.Passed() {
		word = "FAIL"
	}
	if b.matrix && b.left > 0 {
		left := time.Since(b.began) / time.Duration(b.done) * time.Duration(b.left)
		progress = fmt.Sprintf("; %d to go, about %v", b.left, rough(left))
	}
	fmt.Printf("%s %s: %d operations acknowledged, %d refused, %d unknown; %d faults, %d seen to have had an effect; the same again after %.1f s (seed %d)%s\n",
		word, t.Name, t.Ops.OK(), t.Ops.Failed(), t.Ops.Unknown(), len(t.Faults), t.Seen(), t.Converge, t.Seed, progress)
	for i, wrong := range t.Wrong {
		if i == 10 {
			fmt.Printf("     and %d more: %s/results.json\n", len(t.Wrong)-i, t.Folder)
			break
		}
		fmt.Println("    ", wrong.What)
	}
}

// sumUp has the last lines, and whether a test has failed.
func (b *book) sumUp() bool {
	t := b.run.Totals
	fmt.Printf("%d operations acknowledged, %d refused, %d unknown; %d faults, %d seen to have had an effect, %d power cuts among them; see %s/report.html\n",
		t.Ops.OK(), t.Ops.Failed(), t.Ops.Unknown(), t.Faults.Done, t.Faults.Seen, t.PowerCuts, b.out)
	fmt.Printf("%d passed, %d failed\n", t.Passed, t.Failed)
	return t.Failed > 0
}
