package tests

import (
	"context"
	"testing"
	"time"

	"evermind.sh/evermind"
)

const day = 24 * time.Hour

func TestLongLockLearnsOfItsEndWithinAMinute(t *testing.T) {
	client := connect(t)
	for _, lease := range []time.Duration{1 << 31 * time.Millisecond, 1 << 32 * time.Millisecond, evermind.Forever} {
		lock := must(client.Lock(ctx, "k", evermind.WithLease(lease)))
		if left := lock.Remaining(); left < 23*time.Hour || left > day {
			t.Errorf("%v of %v are left", left, lease)
		}
		if holder := must(client.Get(ctx, "k")); holder.NoExpiry != (lease == evermind.Forever) {
			t.Errorf("got %+v for %v", holder, lease)
		}
		expect(t, client.Release(ctx, "k", lock.UUID()), nil)
		wallOffset.Add(int64(time.Minute))
		eventually(t, "the lock is lost", func() bool { return lock.Context().Err() != nil })
		expect(t, context.Cause(lock.Context()), evermind.ErrNotFound)
	}
}

func TestLongLockIsConfirmedAtItsLimits(t *testing.T) {
	client := connect(t)
	for key, options := range map[string][]evermind.Option{
		"longest":      {evermind.WithLease(366 * day)},
		"no expiry":    {evermind.WithLease(evermind.Forever)},
		"maximum hold": {evermind.WithLease(7 * day), evermind.WithMaxHold(7 * day)},
	} {
		lock := must(client.Lock(ctx, key, options...))
		wallOffset.Add(int64(2 * time.Hour))
		eventually(t, key+" is confirmed", func() bool { return lock.Remaining() > 23*time.Hour })
		expect(t, lock.UnlockAfter(ctx, 3*day), nil)
		if left := must(client.Get(ctx, key)).ExpiresIn; left < 2*day || left > 3*day {
			t.Errorf("%s is closed for %v", key, left)
		}
	}
}

func TestUnlockAfterOutlastsTheLeaseOrIsRefused(t *testing.T) {
	client := connect(t)
	expect(t, must(client.Lock(ctx, "k")).UnlockAfter(ctx, 3*day), nil)
	if left := must(client.Get(ctx, "k")).ExpiresIn; left < 2*day {
		t.Errorf("the lock is closed for %v", left)
	}
	reader := must(client.Lock(ctx, "shared", evermind.WithShared()))
	expect(t, reader.UnlockAfter(ctx, 3*day), evermind.ErrInvalid)
}
