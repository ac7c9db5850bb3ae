//! Every limit that a node applies to the work in progress of a licence.
//!
//! A test generates the tables in `docs/reference/limits.md` from this file.

#[cfg(test)]
mod tests;

use std::time::Duration;

use evermind_lock::limits::{KEEP_ALIVES_PER_ENTRY_MAX, OPEN_OPERATIONS_MAX};

use crate::limit::{Capacity, FairShareLimit, Refusal, RoundRobinLimit, SemaphoreLimit};

/// The number of licences that it takes to fill the reserve of a pool.
const RESERVED_LICENCES: usize = 128;

/// Returns the usual capacity: a licence may use as many of the `shared` units as remain free.
const fn fair(shared: usize, reserved_per_licence: usize) -> Capacity {
    Capacity {
        shared: Some(shared),
        fair_from: 0,
        long_lived_fair_from: 0,
        reserved: RESERVED_LICENCES * reserved_per_licence,
        reserved_per_licence,
        licence_max: None,
        operators: 0,
    }
}

/// The units of the pool [`connections`] that a connection takes during its first request, which
/// may be a long wait for a lock. The pool counts in halves of a connection.
pub const CONNECTION_UNITS: usize = 2;

/// The units that a connection takes after its first request, when its client may hold a lock.
///
/// If one of three nodes fails, its holders reconnect to the other two, which then serve 50 % more
/// holders each. To keep room for them, a holder counts as one and a half connections.
pub const HOLDER_UNITS: usize = 3;

/// Returns the limit on the HTTP and Redis connections of API keys that may hold locks, for a node that
/// can serve `max` of them.
///
/// Because of [`HOLDER_UNITS`], the node is full when holders have two thirds of `max`. The last
/// third stays free for a failover. One licence may fill the node alone, and the fair share applies
/// only from then on. So that the other licences are not shut out, the pool has 25 % more units,
/// which lets them use up to half of that last third.
pub const fn connections(max: usize) -> FairShareLimit {
    let units = max.saturating_mul(CONNECTION_UNITS);
    FairShareLimit {
        name: "HTTP and Redis connections of API keys with the `acquire` permission; each counts 2 in its first request, and then 3. Only acquires are refused",
        capacity: Capacity {
            // The pool checks the last unit of a request. A new connection is admitted if its first
            // unit fits, so the threshold is higher by the number of its other units.
            fair_from: units.saturating_add(CONNECTION_UNITS - 1),
            ..fair(units.saturating_add(units / 4), HOLDER_UNITS)
        },
        refusal: Refusal::LimitReached(
            "this node has no room for more clients, and keeps its last connections for those that hold locks: retry later, or raise the node's CPU limit or its --max-connections",
        ),
    }
}

/// Returns the limit on concurrent requests for a node with `connections` client connections.
///
/// A connection cannot be evicted while it serves an authenticated request, so these requests must
/// not take every connection. The fair share applies from 77 % of the connections, which leaves
/// another licence at least 3.5 % of them for its renewals. Acquires can wait for minutes, so for
/// them it applies from 72 %, and connections remain for releases. Of the
/// last 5 %, 3 % are reserved for a licence's first acquire and first other request, and 2 % remain
/// for operators and for clients that have not sent a key yet.
pub const fn requests(connections: usize) -> FairShareLimit {
    let reserved = connections * 3 / 100;
    let unreserved = connections - reserved;
    FairShareLimit {
        name: "requests with an API key in progress, counted before the body is read; keys without the `acquire` permission have a share of their own, of at most a quarter",
        capacity: Capacity {
            fair_from: unreserved - connections / 5,
            long_lived_fair_from: unreserved - connections / 4,
            reserved,
            ..fair(unreserved - connections / 50, 1)
        },
        refusal: Refusal::LimitReached(
            "this node is at its concurrency limit for this licence: use another node, or wait for fewer locks at once",
        ),
    }
}

/// Acquires in batches. Connections bound single requests, but 256 connections could use up the
/// node's [`OPEN_OPERATIONS_MAX`] open operations with batches.
pub const BATCHED_ACQUIRES: FairShareLimit = FairShareLimit {
    name: "valid acquires in batches, until the response is written; a queued acquire for 1 s longer",
    capacity: fair(BATCHED_SHARED, BATCHED_RESERVED_PER_LICENCE),
    refusal: Refusal::RateLimited(
        "this licence has too many batched operations in progress or unread on this node: send fewer at once, or use another node",
    ),
};
const BATCHED_SHARED: usize = 16_384;
const BATCHED_RESERVED_PER_LICENCE: usize = 48;

/// The other operations in batches. They have their own pool, so acquires cannot displace them.
pub const BATCHED_RELEASES: FairShareLimit = FairShareLimit {
    name: "valid extends, releases and keep-alives in batches, until the response is written",
    ..BATCHED_ACQUIRES
};

// 20,000 operations remain for 10,000 single requests and their cancellations.
const _: () = assert!(
    2 * (BATCHED_SHARED + BATCHED_ACQUIRES.capacity.reserved) as u64 + 20_000
        <= OPEN_OPERATIONS_MAX
);

/// The unit of [`BATCH_RESPONSES`]: the size of the largest result of one operation.
pub const RESPONSE_BLOCK_BYTES: usize = 4 * 1024;

/// Responses to batches: 128 MiB, which is a block for each operation. Errors count too, and are
/// often longer than their operations.
pub const BATCH_RESPONSES: FairShareLimit = FairShareLimit {
    name: "4 KiB blocks of unwritten responses to batches; a running batch counts one for each operation",
    capacity: fair(2 * BATCHED_SHARED, BATCHED_RESERVED_PER_LICENCE),
    ..BATCHED_ACQUIRES
};

/// Responses that a node buffers for slow clients. A response takes up to about 1 MiB, and the
/// snapshot of an event stream about 4 MiB.
pub const LIST_RESPONSES: FairShareLimit = FairShareLimit {
    name: "list responses that are being built or sent, and unwritten reads of one lock above 16 KiB",
    capacity: Capacity {
        licence_max: Some(16),
        operators: 16,
        ..fair(128, 1)
    },
    refusal: Refusal::RateLimited(
        "limit reached: this node buffers at most 16 list responses per licence, and fewer as it nears 128 in total; read your earlier responses before listing again",
    ),
};

/// The queue of [`LISTINGS`].
pub const QUEUED_LISTINGS: FairShareLimit = FairShareLimit {
    name: "listings that wait to run",
    capacity: Capacity {
        shared: None,
        licence_max: Some(16),
        operators: 16,
        ..fair(0, 0)
    },
    refusal: Refusal::RateLimited(
        "16 listings of this licence are already queued on this node: send fewer concurrently",
    ),
};

/// Subscriptions to lock events.
pub const SUBSCRIBERS: FairShareLimit = FairShareLimit {
    name: "clients that watch locks; a long poll until its response is written",
    capacity: Capacity {
        licence_max: Some(256),
        operators: 64,
        ..fair(1_024, 1)
    },
    refusal: Refusal::LimitReached(
        "this node serves at most 256 subscribers per licence, and fewer as it nears 1024 in total: use another node",
    ),
};

/// The locks that Redisson clients wait for. Each takes up to about 1.5 KiB.
pub const WATCHED_LOCKS: FairShareLimit = FairShareLimit {
    name: "locks whose channels Redis connections subscribe to; a channel usually counts as 2",
    capacity: fair(65_536, 16),
    refusal: Refusal::LimitReached(
        "this licence subscribes to too many locks on this node: wait for fewer locks at once, or use another node",
    ),
};

/// The queue of the task that batches keep-alives.
pub const QUEUED_KEEP_ALIVES: FairShareLimit = FairShareLimit {
    name: "keep-alives that wait for a log entry",
    capacity: fair(16 * KEEP_ALIVES_PER_ENTRY_MAX, 1),
    refusal: ACQUIRES.refusal,
};

/// The factor by which the limits on work in flight rise if commits cross regions. The same throughput
/// then needs more operations in flight. In one rack they would only queue ahead of other licences.
pub const DISTANT_SCALE: usize = 8;

/// Acquires on their way to the log. Without this limit, a licence could queue thousands of entries
/// ahead of another licence's request. 256 requests are enough to fill the leader's batches.
pub const ACQUIRES: SemaphoreLimit = SemaphoreLimit {
    name: "keys of acquires on their way to the log; an acquire that waits for a lock does not count",
    capacity: 256,
    wait_max: Duration::from_secs(5),
    refusal: Refusal::RateLimited("this node has too many open requests"),
};

/// Operations of holders. They have their own semaphore, so a release never waits behind acquires.
pub const RELEASES: SemaphoreLimit = SemaphoreLimit {
    name: "keys of extends, releases and cancelled acquires on their way to the log; opening or closing a session counts as one",
    ..ACQUIRES
};

/// Keep-alives of sessions: half as many as fit in one log entry.
pub const KEEP_ALIVES: SemaphoreLimit = SemaphoreLimit {
    name: "keep-alives on their way to the log",
    capacity: KEEP_ALIVES_PER_ENTRY_MAX / 2,
    ..ACQUIRES
};

/// Administrative actions that a licence requests with an API key, such as a forced release.
pub const FORCED_CHANGES: SemaphoreLimit = SemaphoreLimit {
    name: "forced changes on their way to the log; changing the limit of a semaphore counts as 16",
    capacity: 16,
    ..ACQUIRES
};

/// The work of a licence's batches in one round of the scheduler: one full batch.
///
/// The scheduler polls each ready connection once, and a batch costs up to 256 times as much as a
/// single request. Without this limit, a licence with 300 connections would delay every other
/// request by the time for 76,800 operations.
///
/// A batch passes two semaphores with this limit. It first waits behind the licence's other
/// batches, and then takes turns with the licence's Redis pipelines.
pub const BATCH_STARTS: SemaphoreLimit = SemaphoreLimit {
    name: "batched operations that start before the other connections are served; a batch waits twice",
    capacity: 256,
    // The project's clients give up on a batch after 2 s.
    wait_max: Duration::from_millis(500),
    refusal: Refusal::RateLimited(
        "this licence sends batches faster than this node can start them: send fewer at once, or use another node",
    ),
};

/// Redis commands, from their first run to their reply. One API key gets twice [`ACQUIRES`], so that
/// its next commands run while the log syncs.
pub const REDIS_COMMANDS: SemaphoreLimit = SemaphoreLimit {
    name: "[Redis tries](#redis-connections) in progress; one API key can use half",
    capacity: 4 * ACQUIRES.capacity,
    // Redisson gives up on a command after 3 s.
    wait_max: Duration::from_secs(2),
    refusal: Refusal::RateLimited(
        "this licence sends more tries than this node can serve: poll less often",
    ),
};

/// Scans of the lock table, on a background thread.
pub const LISTINGS: RoundRobinLimit = RoundRobinLimit {
    name: "listings, at low priority; the pause after a listing is at most 30 ms",
    time_divisor: 3,
};

/// Steps of large reads, on the threads that also serve lock operations. Sending their results
/// takes about as much time again.
pub const LARGE_READS: RoundRobinLimit = RoundRobinLimit {
    name: "steps of large reads: opening and serving event streams, and encoding listings, statistics and locks with many holders; the share applies to each worker thread",
    time_divisor: 4,
};
