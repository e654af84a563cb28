package node

import (
	"context"
	"fmt"
	"net"
	"time"

	"kingbus/internal/base/formats"
)

// awaitFloor waits until the cluster has a data format that this node writes. Meanwhile, only Raft and a part of the
// HTTP API run, because all other parts would store records that the cluster's format lacks. It returns nil when ctx
// ends.
func (n *Node) awaitFloor(ctx context.Context) error {
	group := n.stream.Cluster()
	if !group.BelowFloor() {
		return nil
	}
	n.log.Warn("waiting for a newer data format", "mysql", n.mysql.Addr().String(), "admin", n.api.url,
		"reason", n.whyBelowFloor())
	n.waiting.Store(true)
	n.api.serve(&n.tasks)
	defer turnAway(n.mysql.(*net.TCPListener))()
	if err := group.AwaitFloor(ctx); err != nil && ctx.Err() == nil {
		return storeFailure(n.stream.Err())
	}
	return nil
}

// unserved returns why this node serves no client yet, or "".
func (n *Node) unserved() string {
	switch {
	case n.stream.Cluster().BelowFloor():
		return n.whyBelowFloor()
	case n.waiting.Load():
		return "it is starting"
	}
	return ""
}

func (n *Node) whyBelowFloor() string {
	group := n.stream.Cluster()
	next := "The format rises once a majority of the nodes is up"
	switch {
	case group.Held():
		next = "That format is held: run `kingbus upgrade finish`, or install the previous version again"
	case len(group.OlderVoters()) > 0:
		next = "The format rises once all nodes are up, or none runs an older version"
	}
	return fmt.Sprintf("the cluster has data format %d, and this kingbus serves only from format %d on. %s",
		group.Format(), formats.Oldest, next)
}

// turnAway closes each new connection until stop is called, so that replicas try another node at once.
func turnAway(l *net.TCPListener) (stop func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_ = c.Close()
		}
	}()
	return func() {
		_ = l.SetDeadline(time.Now()) // it fails only if l is closed, which also ends Accept
		<-ended
		_ = l.SetDeadline(time.Time{})
	}
}
