// This program drives redsync, bsm/redislock or go-zero: see ../../README.md.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/zeromicro/go-zero/core/logx"
	zero "github.com/zeromicro/go-zero/core/stores/redis"
)

// A holder returns false if its library reports a refusal.
type holder interface {
	acquire(key string, lease time.Duration) (bool, error)
	extend(lease time.Duration) (bool, error)
	release() (bool, error)
}

type redsyncHolder struct {
	locks *redsync.Redsync
	mutex *redsync.Mutex
}

func (h *redsyncHolder) acquire(key string, lease time.Duration) (bool, error) {
	// By default a call may take only 5 % of the lease.
	h.mutex = h.locks.NewMutex(key, redsync.WithExpiry(lease), redsync.WithTimeoutFactor(1))
	return redsyncResult(true, h.mutex.TryLock())
}

func (h *redsyncHolder) extend(lease time.Duration) (bool, error) {
	h.mutex = h.locks.NewMutex(h.mutex.Name(), redsync.WithExpiry(lease), redsync.WithValue(h.mutex.Value()))
	return redsyncResult(h.mutex.Extend())
}

func (h *redsyncHolder) release() (bool, error) {
	return redsyncResult(h.mutex.Unlock())
}

func redsyncResult(ok bool, err error) (bool, error) {
	var taken *redsync.ErrTaken
	if errors.As(err, &taken) || errors.Is(err, redsync.ErrFailed) {
		return false, nil
	}
	return ok, err
}

type redislockHolder struct {
	locks *redislock.Client
	lock  *redislock.Lock
}

func (h *redislockHolder) acquire(key string, lease time.Duration) (ok bool, err error) {
	h.lock, err = h.locks.Obtain(context.Background(), key, lease, &redislock.Options{Metadata: "job"})
	return redislockResult(err)
}

func (h *redislockHolder) extend(lease time.Duration) (bool, error) {
	if err := h.lock.Refresh(context.Background(), lease, nil); err != nil {
		return redislockResult(err)
	}
	left, err := h.lock.TTL(context.Background())
	return left > lease/2, err
}

func (h *redislockHolder) release() (bool, error) {
	return redislockResult(h.lock.Release(context.Background()))
}

func redislockResult(err error) (bool, error) {
	if errors.Is(err, redislock.ErrNotObtained) || errors.Is(err, redislock.ErrLockNotHeld) {
		return false, nil
	}
	return true, err
}

type zeroHolder struct {
	store *zero.Redis
	lock  *zero.RedisLock
}

func (h *zeroHolder) acquire(key string, lease time.Duration) (bool, error) {
	h.lock = zero.NewRedisLock(h.store, key)
	return h.extend(lease)
}

// A holder renews its lock by acquiring it again.
func (h *zeroHolder) extend(lease time.Duration) (bool, error) {
	h.lock.SetExpire(int(lease.Seconds()))
	return h.lock.Acquire()
}

func (h *zeroHolder) release() (bool, error) {
	return h.lock.Release()
}

func newHolder(library string, client *redis.Client) holder {
	switch library {
	case "redsync":
		return &redsyncHolder{locks: redsync.New(goredis.NewPool(client))}
	case "redislock":
		return &redislockHolder{locks: redislock.New(client)}
	default:
		// By default it logs to stdout.
		logx.SetWriter(logx.NewWriter(os.Stderr))
		options := client.Options()
		config := zero.RedisConf{Host: options.Addr, Type: zero.NodeType, Pass: options.Password}
		return &zeroHolder{store: zero.MustNewRedis(config)}
	}
}

func connect() *redis.Client {
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	sentinels := os.Getenv("REDIS_SENTINELS")
	if sentinels == "" {
		return redis.NewClient(options)
	}
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:       "evermind",
		SentinelAddrs:    strings.Split(sentinels, ","),
		SentinelPassword: options.Password,
		Password:         options.Password,
		// A dial asks a frozen Sentinel twice before it tries the others.
		ReadTimeout: 4 * time.Second,
		DialTimeout: 10 * time.Second,
		MaxRetries:  -1,
	})
}

func main() {
	client := connect()
	holders := [2]holder{newHolder(os.Args[1], client), newHolder(os.Args[1], client)}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var action, key string
		var number, leaseMs int
		var ok bool
		_, err := fmt.Sscan(lines.Text(), &action, &number, &key, &leaseMs)
		lease := time.Duration(leaseMs) * time.Millisecond
		switch action {
		case "acquire":
			ok, err = holders[number].acquire(key, lease)
		case "extend":
			ok, err = holders[number].extend(lease)
		case "release":
			ok, err = holders[number].release()
		}
		if err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println(ok)
		}
	}
}
