// Package cluster runs three members of the program in ETCD_PROGRAM, which takes the flags of etcd.
package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	size         = 3
	waitMax      = time.Minute
	pollInterval = 20 * time.Millisecond
	logBytesMax  = 2000
)

// Each cluster has loopback addresses of its own, so that tests can run in parallel.
var started atomic.Int32

// Cluster ends with the test that has started it.
type Cluster struct {
	t         testing.TB
	directory string
	flags     []string
	hosts     [size]string
	processes [size]*exec.Cmd
}

// Start returns when all members serve. Each gets the flags.
func Start(t testing.TB, flags ...string) *Cluster {
	c := &Cluster{t: t, directory: t.TempDir(), flags: flags}
	number := started.Add(1)
	for member := range size {
		c.hosts[member] = fmt.Sprintf("127.%d.%d.%d", 1+number/256, number%256, 1+member)
	}
	t.Cleanup(c.end)
	for member := range size {
		c.Launch(member)
	}
	c.AwaitAll()
	return c
}

// URLs returns where the members serve clients.
func (c *Cluster) URLs() (urls []string) {
	for _, host := range c.hosts {
		urls = append(urls, "http://"+host+":2379")
	}
	return urls
}

// Launch starts the process of a member, which keeps the data that it had.
func (c *Cluster) Launch(member int) {
	var peers []string
	for _, host := range c.hosts {
		peers = append(peers, host+"=http://"+host+":2380")
	}
	host, clientURL := c.hosts[member], c.URLs()[member]
	command := exec.Command(os.Getenv("ETCD_PROGRAM"), append([]string{
		"--name", host, "--data-dir", filepath.Join(c.directory, host),
		"--initial-cluster", strings.Join(peers, ","),
		"--listen-peer-urls", "http://" + host + ":2380", "--initial-advertise-peer-urls", "http://" + host + ":2380",
		"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL,
	}, c.flags...)...)
	// The program would take the variable for a flag.
	command.Env = []string{}
	log, err := os.OpenFile(c.logPath(member), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	command.Stdout, command.Stderr = log, log
	if err := command.Start(); err != nil {
		c.t.Fatalf("cannot start ETCD_PROGRAM: %v", err)
	}
	c.processes[member] = command
}

// AwaitAll returns when each member has served a linearizable read.
func (c *Cluster) AwaitAll() {
	for _, url := range c.URLs() {
		c.until("a read at "+url, func() bool { return call(url+"/v3/kv/range", `{"key":"LQ=="}`, new(any)) })
	}
}

// KillLeader ends the leader with SIGKILL, and returns which member that was.
func (c *Cluster) KillLeader() (leader int) {
	c.until("a leader", func() bool {
		for member, url := range c.URLs() {
			var status struct {
				Header struct {
					MemberID string `json:"member_id"`
				}
				Leader string
			}
			if call(url+"/v3/maintenance/status", "{}", &status) && status.Leader == status.Header.MemberID {
				leader = member
				return true
			}
		}
		return false
	})
	c.kill(leader)
	return leader
}

func (c *Cluster) until(what string, isDone func() bool) {
	for deadline := time.Now().Add(waitMax); !isDone(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			c.t.Fatalf("waited %v for %s", waitMax, what)
		}
	}
}

func (c *Cluster) kill(member int) {
	if command := c.processes[member]; command != nil {
		// Both fail only for a process that has ended or was killed.
		_ = command.Process.Kill()
		_ = command.Wait()
		c.processes[member] = nil
	}
}

func (c *Cluster) end() {
	for member := range size {
		c.kill(member)
		if log, _ := os.ReadFile(c.logPath(member)); c.t.Failed() {
			c.t.Logf("the log of %s ends with:\n%s", c.hosts[member], log[max(0, len(log)-logBytesMax):])
		}
	}
}

func (c *Cluster) logPath(member int) string {
	return filepath.Join(c.directory, c.hosts[member]+".log")
}

func call(url, body string, result any) bool {
	client := http.Client{Timeout: 2 * time.Second}
	response, err := client.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK && json.NewDecoder(response.Body).Decode(result) == nil
}
