package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"evermind.sh/evermind"
	"github.com/jackc/pgx/v5"
)

const write = "UPDATE reports SET body = $1, fence = $2 WHERE name = 'daily' AND fence <= $2"

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		return err
	}
	defer client.Close()
	db, err := pgx.Connect(ctx, "")
	if err != nil {
		return err
	}
	defer db.Close(ctx)

	lock, err := client.Lock(ctx, "reports/daily", evermind.WithLease(3*time.Second))
	if err != nil {
		return err
	}
	// The database decides, so a lost lock is not an error here.
	defer lock.Unlock(ctx)

	fmt.Println("locked with token", lock.Token())
	body, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	// This does not use lock.Context(): the outcome of a cancelled write is unknown.
	result, err := db.Exec(ctx, write, strings.TrimSpace(string(body)), lock.Token())
	if err != nil {
		return err
	}
	if result.RowsAffected() == 1 {
		fmt.Println("written")
	} else {
		fmt.Println("rejected")
	}
	return nil
}
