package transport

import (
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strconv"
	"sync"
	"time"

	"evermind.sh/evermind/internal/clock"
)

const (
	// The header lists the settled numbers between the open ones, in at most 16 ranges.
	openMax = 16
	// An idle client id is not reused after this time, as the cluster may have dropped it.
	clientIdleMax = 30 * time.Second
)

// RandomID returns 128 random bits in hexadecimal.
func RandomID() string {
	var id [16]byte
	rand.Read(id[:]) // It never returns an error.
	return hex.EncodeToString(id[:])
}

// counter is a client id with its sequence numbers, by which the cluster deduplicates retries.
type counter struct {
	id           string
	open         []int64 // The unsettled numbers, ascending.
	next         int64
	known        bool // The cluster has a record of the id.
	lastResponse clock.Moment
}

func newCounter() *counter { return &counter{id: RandomID(), next: 1, lastResponse: clock.Now()} }

// counters has as many client ids as the open operations need. Its mutex guards them all.
type counters struct {
	mu  sync.Mutex
	all []*counter
}

func (cs *counters) choose(room int) *counter {
	for i := 0; i < len(cs.all); i++ {
		c := cs.all[i]
		if len(c.open) == 0 && c.lastResponse.Left() < -clientIdleMax {
			cs.all = slices.Delete(cs.all, i, i+1)
			i--
		} else if len(c.open)+room <= openMax {
			return c
		}
	}
	c := newCounter()
	cs.all = append(cs.all, c)
	return c
}

// Operation is a write with a sequence number, which takes effect at most once despite retries.
type Operation struct {
	counters *counters
	counter  *counter
	numbers  []int64 // Oldest first. Requests carry the last.
	// True for the opening of a session, whose body has no uuid. If two clones of a process (from a
	// memory snapshot) used an inherited client id, they would send the same request, and get the
	// same session.
	needsNewID bool
}

// Begin opens an operation for call. The caller must end it.
func (t *Transport) Begin(spec CallSpec) *Operation {
	count := 1
	if spec.Window > spec.WindowMax {
		// A wait beyond the server's limit is sent in parts, each with its own number. Settling a
		// part removes it from the lock's queue, so the previous part stays open until the next has
		// arrived. Such a call needs two numbers.
		count = 2
	}
	o := &Operation{counters: &t.counters, numbers: make([]int64, count), needsNewID: spec.Path == Sessions}
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	o.begin()
	return o
}

func (o *Operation) begin() {
	if o.needsNewID {
		o.counter = newCounter()
	} else {
		o.counter = o.counters.choose(len(o.numbers))
	}
	for i := range o.numbers {
		o.numbers[i] = o.take()
	}
}

func (o *Operation) take() int64 {
	c := o.counter
	c.open = append(c.open, c.next)
	c.next++
	return c.next - 1
}

func (o *Operation) settle(numbers []int64) {
	o.counter.open = slices.DeleteFunc(o.counter.open, func(n int64) bool {
		return slices.Contains(numbers, n)
	})
}

// End settles the operation: later requests tell the cluster not to apply it any more.
func (o *Operation) End() {
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	o.settle(o.numbers)
}

// Supersede settles the operation, and makes o the next operation of the same client id. Once the
// cluster has seen the next operation, it cannot apply a delayed copy of the previous one.
func (o *Operation) Supersede() {
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	o.settle(o.numbers)
	o.numbers = append(o.numbers[:0], o.take())
}

// renew continues with a new number, and settles the oldest.
func (o *Operation) renew() {
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	o.settle(o.numbers[:1])
	o.numbers = append(slices.Delete(o.numbers, 0, 1), o.take())
}

// restart continues under another client id, because the cluster has dropped this one, or a clone
// of the process uses it.
func (o *Operation) restart() {
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	// Other operations may still use the old id. If one of them sent "open", the cluster would
	// create the id again, and could apply that operation a second time.
	o.counter.known = true
	if slices.Contains(o.counters.all, o.counter) {
		// If the cluster has dropped this id, it has probably dropped the others too. Finding that
		// out would cost each a retry.
		o.counters.all = nil
	}
	o.settle(o.numbers)
	o.begin()
}

// answered records that the cluster has a record of the client id.
func (o *Operation) answered() {
	now := clock.Now()
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	o.counter.known, o.counter.lastResponse = true, now
}

// headers returns the values of Evermind-Client and Evermind-Operation.
func (o *Operation) headers() (client, operation string) {
	o.counters.mu.Lock()
	defer o.counters.mu.Unlock()
	c := o.counter
	text := strconv.AppendInt(make([]byte, 0, 128), o.numbers[len(o.numbers)-1], 10)
	text = strconv.AppendInt(append(text, '/'), c.open[0], 10)
	separator := byte(';')
	for i, number := range c.open {
		following := c.next
		if i+1 < len(c.open) {
			following = c.open[i+1]
		}
		if number+1 < following {
			text = strconv.AppendInt(append(text, separator), number+1, 10)
			text = strconv.AppendInt(append(text, '-'), following-1, 10)
			separator = ','
		}
	}
	if !c.known {
		text = append(text, ";open"...)
	}
	return c.id, string(text)
}
