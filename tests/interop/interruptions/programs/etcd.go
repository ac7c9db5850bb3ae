// A driver for etcd's session and mutex with their defaults. It has the commands connect and lock.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

func report(id, kind string) {
	fmt.Printf("{\"id\":%q,\"type\":%q}\n", id, kind)
}

func hold(client *clientv3.Client, id, key string) {
	session, err := concurrency.NewSession(client)
	if err == nil {
		err = concurrency.NewMutex(session, key).Lock(context.Background())
	}
	if err != nil {
		log.Fatal(err)
	}
	report(id, "ok")
	<-session.Done()
	report(id, "lost")
}

func main() {
	endpoints := strings.Split(os.Getenv("EVERMIND_BASE_URL"), ",")
	// SSL_CERT_FILE names the CA.
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: &tls.Config{}, Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	var command struct{ ID, Op, Key string }
	for input := json.NewDecoder(os.Stdin); input.Decode(&command) == nil; {
		if command.Op == "lock" {
			go hold(client, command.ID, command.Key)
		} else {
			report(command.ID, "ok")
		}
	}
}
