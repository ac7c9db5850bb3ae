// The fleet of etcd's Go clients, each with a session and a mutex.
package main

import (
	"context"
	"crypto/tls"
	"os"
	"strings"
	"time"

	"evermind.sh/evermind/fleet"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// The default wait and the default timeout of Evermind's client.
const acquireMax = 8 * time.Second

func main() {
	endpoints := strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")
	fleet.Run(func(key string, lease time.Duration) (context.Context, error) {
		// SSL_CERT_FILE names the CA.
		client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: &tls.Config{}, Logger: zap.NewNop()})
		if err != nil {
			return nil, err
		}
		giveUp := time.AfterFunc(acquireMax, func() { _ = client.Close() })
		// WithTTL ignores 0.
		session, err := concurrency.NewSession(client, concurrency.WithTTL(int(lease.Seconds())))
		if err == nil {
			err = concurrency.NewMutex(session, key).Lock(context.Background())
		}
		if err != nil {
			return nil, err
		}
		giveUp.Stop()
		return session.Ctx(), nil
	})
}
