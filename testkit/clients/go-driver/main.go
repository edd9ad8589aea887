// Runs go-zookeeper sessions on commands from standard input. e2e/lab/src/lab/drivers.rs describes the protocol.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

var states = map[zk.State]string{
	zk.StateHasSession: "connected", zk.StateDisconnected: "disconnected", zk.StateExpired: "expired",
}

// orderedHosts is the library's host provider without the shuffle.
type orderedHosts struct {
	hosts       []string
	next, tried int
}

func (o *orderedHosts) Init([]string) error { return nil }
func (o *orderedHosts) Len() int            { return len(o.hosts) }
func (o *orderedHosts) Connected()          { o.tried = 1 }

func (o *orderedHosts) Next() (string, bool) {
	host, triedAll := o.hosts[o.next%o.Len()], o.tried > 0 && o.tried%o.Len() == 0
	o.next++
	o.tried++
	return host, triedAll
}

func report(client string, event ...string) {
	fmt.Println(time.Now().UnixMilli(), client, strings.Join(event, " "))
}

func connect(client string, hosts []string, timeout time.Duration) *zk.Conn {
	callback := zk.WithEventCallback(func(event zk.Event) {
		if state, known := states[event.State]; known && event.Type == zk.EventSession {
			report(client, state)
		}
	})
	conn, _, err := zk.Connect(hosts, timeout, zk.WithHostProvider(&orderedHosts{hosts: hosts}), callback)
	if err != nil {
		log.Fatal(err)
	}
	return conn
}

func call(conn *zk.Conn, verb, path string, number int) (children []string, err error) {
	switch verb {
	case "create":
		_, err = conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll))
	case "lock":
		_, err = conn.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	case "set":
		_, err = conn.Set(path, make([]byte, number), -1)
	case "read":
		_, _, err = conn.Exists(path)
	case "list":
		children, _, err = conn.Children(path)
	case "multi":
		ops := make([]any, number)
		for i := range ops {
			ops[i] = &zk.SetDataRequest{Path: path, Version: -1}
		}
		_, err = conn.Multi(ops...)
	default:
		log.Fatal("unknown verb ", verb)
	}
	return children, err
}

func main() {
	sessions := map[string]*zk.Conn{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var client, request, verb, target string
		var number int
		if _, err := fmt.Sscan(lines.Text(), &client, &request, &verb, &target, &number); err != nil {
			log.Fatal(err)
		}
		if verb == "open" {
			sessions[client] = connect(client, strings.Split(target, ","), time.Duration(number)*time.Millisecond)
			continue
		}
		conn := sessions[client]
		go func() {
			if children, err := call(conn, verb, target, number); err != nil {
				report(client, "failed", request)
			} else {
				report(client, append([]string{"ok", request}, children...)...)
			}
		}()
	}
}
