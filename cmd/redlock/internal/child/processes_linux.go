package child

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
)

// listings counts the calls of Processes, so that tests can check when the list is not needed.
var listings atomic.Int64

// Processes returns all visible processes. It returns none if /proc is missing or belongs to another PID namespace, because
// the IDs from such a /proc would identify the wrong processes.
func Processes() []Process {
	listings.Add(1)
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // Glob fails only for an invalid pattern
	list := make([]Process, 0, len(files))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // the process has exited since Glob
		}
		if p, err := parseStat(string(text)); err == nil {
			list = append(list, p)
		}
	}
	return list
}

// isStopped reports whether a signal has stopped a process.
func isStopped(pid int) bool {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // text is empty if the process has exited
	return bytes.HasPrefix(text[bytes.LastIndexByte(text, ')')+1:], []byte(" T"))
}

// parseStat parses the content of a file such as /proc/1/stat: "1 (name) S 0 1 ...". The name may contain anything, also
// parentheses.
func parseStat(text string) (p Process, err error) {
	id, _, _ := strings.Cut(text, " ")
	if p.ID, err = strconv.Atoi(id); err != nil {
		return p, err
	}
	fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
	if len(fields) < 18 {
		return p, fmt.Errorf("%q has too few fields", text)
	}
	threads := 0
	_, err = fmt.Sscan(fields[1]+" "+fields[2]+" "+fields[17], &p.Parent, &p.group, &threads)
	// State Z with several threads means that only the main thread has exited.
	p.Exited = fields[0] == "Z" && threads <= 1
	return p, err
}
