// Command worker runs the example for tests/interop/counter, whose README has the protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"evermind.sh/evermind"
	"evermind.sh/evermind/examples/fencing"
	"github.com/jackc/pgx/v5/pgxpool"
)

func main() {
	ctx := context.Background()
	client, err := evermind.New(evermind.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	db, err := pgxpool.New(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	commands := bufio.NewScanner(os.Stdin)
	addOne := func(value int64) int64 {
		fmt.Println("value", value)
		commands.Scan()
		return value + 1
	}
	for commands.Scan() {
		err := fencing.Update(ctx, client, db, "counter", addOne, evermind.WithLease(time.Second))
		var failure *evermind.Error
		switch {
		case err == nil:
			fmt.Println("written")
		case errors.Is(err, fencing.ErrRejected):
			fmt.Println("rejected")
		case errors.As(err, &failure):
			fmt.Println("failed", failure.Code)
		default:
			log.Fatal(err)
		}
	}
}
