// Package fencing shows a read-modify-write in PostgreSQL that stays correct if the holder is
// paused beyond its lease.
//
//	CREATE TABLE counters (name text PRIMARY KEY, value bigint NOT NULL, fence bigint NOT NULL DEFAULT 0);
//
// The fence is the highest token that the row has seen. Tokens outgrow the type integer.
package fencing

import (
	"context"
	"errors"

	"evermind.sh/evermind"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// The read raises the fence too. Otherwise an earlier holder could still write between this read
// and this write, and its update would be lost. "<=" lets one holder run several statements.
const (
	read  = "UPDATE counters SET fence = $1 WHERE name = $2 AND fence <= $1 RETURNING value"
	write = "UPDATE counters SET fence = $1, value = $3 WHERE name = $2 AND fence <= $1"
)

// ErrRejected means that the value was not changed.
var ErrRejected = errors.New("a later holder has used the row, or the row does not exist")

// Update replaces the value of an existing counter with change(value).
func Update(ctx context.Context, client *evermind.Client, db *pgxpool.Pool, name string,
	change func(int64) int64, options ...evermind.Option) error {
	lock, err := client.Lock(ctx, "counters/"+name, options...)
	if err != nil {
		return err
	}
	// The database decides, so the error is ignored: after an accepted write, it would make the
	// caller repeat the write.
	defer lock.Unlock(context.WithoutCancel(ctx))

	// The statements do not use lock.Context(): the outcome of a cancelled write is unknown.
	var value int64
	err = db.QueryRow(ctx, read, lock.Token(), name).Scan(&value)
	if errors.Is(err, pgx.ErrNoRows) {
		return ErrRejected
	} else if err != nil {
		return err
	}
	result, err := db.Exec(ctx, write, lock.Token(), name, change(value))
	if err == nil && result.RowsAffected() == 0 {
		return ErrRejected
	}
	return err
}
