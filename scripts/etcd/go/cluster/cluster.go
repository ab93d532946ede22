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
	// Size is the number of members. They are numbered from 0.
	Size         = 3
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
	hosts     [Size]string
	processes [Size]*exec.Cmd
}

// Start returns when all members serve. Each gets the flags.
func Start(t testing.TB, flags ...string) *Cluster {
	c := &Cluster{t: t, directory: t.TempDir(), flags: flags}
	number := started.Add(1)
	for member := range Size {
		c.hosts[member] = fmt.Sprintf("127.%d.%d.%d", 1+number/256, number%256, 1+member)
	}
	t.Cleanup(c.end)
	for member := range Size {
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
	for member := range Size {
		c.Await(member)
	}
}

// Await returns when a member has served a linearizable read.
func (c *Cluster) Await(member int) {
	c.until("a read at "+c.hosts[member], func() bool { return c.Serves(member) })
}

// Serves tells whether a member answers a linearizable read within two seconds.
func (c *Cluster) Serves(member int) bool {
	return call(c.URLs()[member]+"/v3/kv/range", `{"key":"LQ=="}`, new(any))
}

// KillLeader ends the leader with SIGKILL, and returns which member that was.
func (c *Cluster) KillLeader() int {
	leader := c.Leader()
	c.Kill(leader)
	return leader
}

// Leader waits for a member that says that it leads.
func (c *Cluster) Leader() (leader int) {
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
	return leader
}

// Kill ends a member with SIGKILL.
func (c *Cluster) Kill(member int) {
	if command := c.processes[member]; command != nil {
		// Both fail only for a process that has ended or was killed.
		_ = command.Process.Kill()
		_ = command.Wait()
		c.processes[member] = nil
	}
}

// Signal sends a signal to a member that runs.
func (c *Cluster) Signal(member int, signal os.Signal) {
	if err := c.processes[member].Process.Signal(signal); err != nil {
		c.t.Fatalf("cannot signal %s: %v", c.hosts[member], err)
	}
}

// Isolate drops the packets between a member and its peers until the result is called. Clients still reach the member.
// The program must connect to peers from the address on which it listens, which etcd does not do.
func (c *Cluster) Isolate(member int) (reconnect func()) {
	host, all := c.hosts[member], strings.Join(c.hosts[:], ", ")
	table := "ip isolated_" + strings.ReplaceAll(host, ".", "_")
	c.nft(fmt.Sprintf(`table %[1]s {
		chain input {
			type filter hook input priority 0
			ip saddr %[2]s ip daddr != %[2]s ip daddr { %[3]s } drop
			ip daddr %[2]s ip saddr != %[2]s ip saddr { %[3]s } drop
		}
	}`, table, host, all))
	return func() { c.nft("delete table " + table) }
}

func (c *Cluster) nft(rules string) {
	command := exec.Command("nft", "--file", "-")
	command.Stdin = strings.NewReader(rules + "\n")
	if output, err := command.CombinedOutput(); err != nil {
		c.t.Fatalf("nft failed: %v: %s", err, output)
	}
}

func (c *Cluster) until(what string, isDone func() bool) {
	for deadline := time.Now().Add(waitMax); !isDone(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			c.t.Fatalf("waited %v for %s", waitMax, what)
		}
	}
}

func (c *Cluster) end() {
	for member := range Size {
		c.Kill(member)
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
