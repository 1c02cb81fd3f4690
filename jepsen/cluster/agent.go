// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const agentConfig = `agent {
  trust_domain = "example.org" data_dir = "%[1]s" socket_path = "%[1]s/api.sock" insecure_bootstrap = true
  server_address = "%[2]s" server_port = "%[3]s"
}
plugins {
  NodeAttestor "join_token" { plugin_data {} }
  KeyManager "disk" { plugin_data { directory = "%[1]s" } }
  WorkloadAttestor "unix" { plugin_data {} }
}
`

// Agent is a trefoil-agent process. It runs in the switch's network, so no partition affects it.
type Agent struct {
	Socket string // of the Workload API
	dir    string
}

// StartAgent starts the agent that is next to the server program, or else the one of this build. It does not wait
// for the attestation. The agent is killed when the cluster is closed.
func (c *Cluster) StartAgent(joinToken string, servers []*Node) (*Agent, error) {
	program := filepath.Join(filepath.Dir(c.Nodes[0].server), "trefoil-agent")
	if _, err := os.Stat(program); err != nil {
		program = "build/release/trefoil-agent"
	}
	var hosts []string
	for _, n := range servers {
		hosts = append(hosts, n.Host)
	}
	dir := filepath.Join(c.Dir(), "agent")
	config := fmt.Appendf(nil, agentConfig, dir, strings.Join(hosts, ","), apiPort)
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/agent.conf", config, 0o600)); err != nil {
		return nil, err
	}
	output, err := new(logPipe).open(dir + "/log")
	if err != nil {
		return nil, err
	}
	defer output.Close()
	process := exec.Command("ip", "netns", "exec", c.hub(),
		program, "run", "-config", dir+"/agent.conf", "-joinToken", joinToken)
	process.Env = []string{"PATH=" + os.Getenv("PATH"), "RUNTIME_DIRECTORY=" + dir}
	process.Stdout, process.Stderr = output, output
	if err := startChild(process); err != nil {
		return nil, err
	}
	c.AtEnd(func() {
		process.Process.Kill()
		process.Wait()
	})
	return &Agent{Socket: dir + "/api.sock", dir: dir}, nil
}

// SVID returns the agent's own certificate, as the agent has stored it.
func (a *Agent) SVID() (*x509.Certificate, error) {
	text, err := os.ReadFile(a.dir + "/agent-data.json")
	if err != nil {
		return nil, err
	}
	var data struct{ SVID [][]byte }
	if err := json.Unmarshal(text, &data); err != nil {
		return nil, err
	}
	if len(data.SVID) > 0 {
		if block, _ := pem.Decode(data.SVID[0]); block != nil {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, errors.New("the agent has stored no SVID")
}
