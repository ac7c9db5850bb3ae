//! The limits of the lock table. They apply to the whole cluster.

/// Maximum bytes in the id of a tenant identity.
pub const IDENTITY_BYTES_MAX: usize = 64;
/// Maximum bytes in a lock key.
pub const KEY_BYTES_MAX: usize = 512;
/// Maximum keys that one request locks together.
pub const KEYS_PER_REQUEST_MAX: usize = 64;
/// Maximum bytes in all keys of one request, if it has several. Keeps the record of a full queue
/// below 128 MiB.
pub const KEY_SET_BYTES_MAX: usize = 4_096;
/// Maximum wait of a multi-key request, in ms. The limit is short because, while the request waits
/// for some of its keys, other clients cannot acquire the rest.
pub const SEVERAL_WINDOW_MS_MAX: u64 = 60_000;
/// Maximum bytes in a holder's uuid or an idempotency key.
pub const HOLDER_BYTES_MAX: usize = 128;
/// Maximum lease, and maximum remaining lease after an extension, in ms (24 h).
pub const LEASE_MS_MAX: u64 = 86_400_000;
/// Maximum time that an acquire may wait, in ms (10 min).
pub const WINDOW_MS_MAX: u64 = 600_000;
/// Maximum `retryDelay` and `retryJitter` of a request, in ms.
pub const RETRY_STEP_MS_MAX: u64 = 60_000;
/// Maximum retries of one acquire.
pub const RETRY_ATTEMPTS_MAX: u32 = 1000;
/// Time for which a waiter keeps its queue position after its last client disconnects, in ms.
pub const DETACHED_MS: u64 = 3_000;
/// Retention of an idempotency key after its response, in ms.
pub const IDEMPOTENCY_MS: u64 = 60_000;
/// Maximum idempotency keys in total.
pub const IDEMPOTENCY_KEYS_MAX: usize = 1_048_576;
/// Maximum clients that use sequence numbers, in total.
pub const CLIENTS_MAX: usize = 4_194_304;
/// Maximum clients that use sequence numbers, per identity.
pub const CLIENTS_PER_IDENTITY_MAX: usize = 1_048_576;
/// Retention of a client's record after its last operation, in ms.
pub const CLIENT_SILENCE_MS: u64 = 60_000;
/// Maximum time from the arrival of a client's first request until it is applied, in ms.
pub const CLIENT_OPENING_MS: u64 = 10_000;
/// The highest client sequence number: 2^53 - 1, the largest exact integer in JavaScript.
pub const CLIENT_SEQUENCE_MAX: u64 = (1 << 53) - 1;
/// Maximum separate ranges of sequence numbers that a client has acknowledged out of order.
pub const SETTLED_RANGES_MAX: usize = 16;
/// Maximum stored outcomes that one client has not yet acknowledged.
pub const CLIENT_OPERATIONS_MAX: usize = 1_024;
/// Maximum waiting acquires per client. Keeps the client's record below 16 MiB.
pub const CLIENT_WAITS_MAX: usize = 8_192;
/// Maximum operations stored for deduplication, summed over all clients that use sequence numbers.
pub const CLIENT_OPERATIONS_IN_ALL_MAX: usize = 4_194_304;
/// The log counts as idle if its entries are more than this many ms apart. Idle time does not count
/// towards [`CLIENT_OPENING_MS`], the time limit for applying a client's first request.
pub const LOG_GAP_MS: u64 = 3_000;
/// Maximum operations that one node has proposed and not yet responded to.
pub const OPEN_OPERATIONS_MAX: u64 = 65_536;
/// Maximum waiters in the queue of one lock.
pub const WAITERS_PER_RESOURCE_MAX: usize = 10_000;
/// Maximum waiters per tenant identity, across all its locks.
pub const WAITERS_PER_IDENTITY_MAX: usize = 131_072;
/// Maximum waiters in total, from cluster version 2. A multi-key waiter counts once for each key.
pub const WAITERS_MAX: usize = 262_144;
/// Maximum bytes of memory for all grants and waiters, from cluster version 2: 2 GiB. Each counts
/// as the [`text_bytes`] of its key plus [`LEASE_BYTES`], [`HOLDING_BYTES`] or [`WAITER_BYTES`].
/// `cargo xtask bounds memory` checks these numbers.
pub const CLAIM_BYTES_MAX: usize = 2 << 30;
/// Bytes counted towards [`CLAIM_BYTES_MAX`] for an exclusive lease without options. If the holder
/// id is not a UUID, its length is added.
pub const LEASE_BYTES: usize = 384;
/// Bytes counted for each key of a grant with options, such as a session or a shared mode.
pub const HOLDING_BYTES: usize = 1_536;
/// Bytes counted for each key of a waiter. More than for a grant, so a grant never adds bytes.
pub const WAITER_BYTES: usize = 5_120;
/// The last 1/16 of every pool that tenants share is reserved for tenants with little usage.
pub const POOL_RESERVE_DIVISOR: usize = 16;
/// Defines a small tenant: one that uses at most 1/16,384 of a cluster-wide limit. Only small
/// tenants may use that limit's reserve (see [`POOL_RESERVE_DIVISOR`]).
pub const SMALL_TENANT_DIVISOR: usize = 16_384;
/// Minimum session TTL, in ms.
pub const SESSION_MS_MIN: u64 = 1_000;
/// Maximum sessions in total.
pub const SESSIONS_MAX: usize = 131_072;
/// Maximum sessions per tenant identity.
pub const SESSIONS_PER_IDENTITY_MAX: usize = 16_384;
/// Maximum bytes in the owners and metadata of all sessions.
pub const SESSION_TEXT_BYTES_MAX: usize = 32 << 20;
/// Maximum locks that one session holds or waits for.
pub const CLAIMS_PER_SESSION_MAX: usize = 262_144;
/// Maximum permits of one semaphore.
pub const PERMITS_MAX: u32 = 1_000_000;
/// Time for which a limit set with [`crate::command::Action::SetLimit`] is kept after the
/// semaphore's last use, in ms (24 h).
pub const PINNED_LIMIT_MS: u64 = 86_400_000;
/// Maximum semaphore limit overrides (set by an administrative request) in total.
pub const PINNED_LIMITS_MAX: usize = 131_072;
/// Maximum semaphore limit overrides (set by an administrative request) per tenant identity.
pub const PINNED_LIMITS_PER_IDENTITY_MAX: usize = 16_384;
/// Maximum holders of a shared lock or semaphore. Further requests wait even if permits are free.
/// This bounds the work when all holders expire at once.
pub const HOLDERS_PER_RESOURCE_MAX: usize = 2_048;
/// Maximum lock delay after a lease expires, in ms.
pub const LOCK_DELAY_MS_MAX: u64 = 60_000;
/// The time for which a reader can hold a shared lock while a writer waits, in multiples of the
/// reader's lease. Never less than [`MAX_HOLD_MS_MIN`].
pub const MAX_HOLD_LEASES: u64 = 10;
/// Lower bound, in ms, on the time for which a reader can hold a shared lock while a writer waits.
/// See [`MAX_HOLD_LEASES`].
pub const MAX_HOLD_MS_MIN: u64 = 60_000;
/// Maximum locks held per tenant identity.
pub const LOCKS_PER_IDENTITY_MAX: usize = 2_097_152;
/// Maximum locks held in total. The memory of a node is sized for this.
pub const LOCKS_MAX: usize = 4_194_304;
/// Maximum open HTTP requests that wait for the result of one queue entry.
pub const ATTACHMENTS_PER_WAITER_MAX: usize = 16;
/// Maximum idempotency keys of one waiter.
pub const IDEMPOTENCY_KEYS_PER_WAITER_MAX: usize = 4;
/// Maximum bytes in a licence's name.
pub const LICENCE_NAME_BYTES_MAX: usize = 128;
/// Maximum bytes in the name of an API key.
pub const KEY_NAME_BYTES_MAX: usize = 128;
/// Maximum licences, including revoked licences. Built-in licences count towards the limit, but are
/// created even if it is reached.
pub const LICENCES_MAX: usize = 16_384;
/// Maximum API keys in total. Keys from the node configuration are added even at the limit.
pub const API_KEYS_MAX: usize = 65_536;
/// Maximum API keys of one licence.
pub const API_KEYS_PER_LICENCE_MAX: usize = 1_024;
/// Deleted API keys remembered per licence, to make deletion idempotent. A built-in licence
/// remembers [`API_KEYS_PER_LICENCE_MAX`], as deleted keys may remain in the node configuration.
pub const DELETED_KEYS_REMEMBERED: usize = 16;
/// Maximum past usage periods retained per licence: two years of monthly periods.
pub const PAST_PERIODS_MAX: usize = 24;
/// The highest quota: 2^53 - 1, the largest exact integer in JavaScript.
pub const ALLOWANCE_MAX: u64 = (1 << 53) - 1;
/// Minimum interval between updates of an API key's last use, in ms.
pub const LAST_USE_EVERY_MS: u64 = 60_000;
/// Maximum events in the audit log. At the limit, a new event evicts the oldest.
pub const AUDIT_EVENTS_MAX: usize = 65_536;
/// Maximum bytes in each text field of an audit event.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;
/// Maximum bytes in the owner label of a holder or a waiter.
pub const OWNER_BYTES_MAX: usize = 128;
/// Maximum bytes in the metadata of a holder or a waiter.
pub const METADATA_BYTES_MAX: usize = 1_024;
/// Bytes of memory overhead counted for each holder's or waiter's owner label and metadata.
pub const DESCRIPTION_OVERHEAD_BYTES: usize = 128;
/// Maximum bytes in the owner labels and metadata of all holders and waiters: 256 MiB.
pub const DESCRIPTION_BYTES_MAX: usize = 256 << 20;
/// Maximum bytes in the owner labels and metadata of one tenant identity: 64 MiB.
pub const DESCRIPTION_BYTES_PER_IDENTITY_MAX: usize = 64 << 20;
/// Maximum bytes in the reason of a forced release.
pub const REASON_BYTES_MAX: usize = 256;
/// Maximum time for which a forced release is reported to the former holder, in ms (10 min).
pub const FORCED_RELEASE_MS: u64 = 600_000;
/// Maximum forced releases that are stored so that they can be reported to the former holders.
pub const FORCED_RELEASES_MAX: usize = 16_384;
/// Maximum forced-release records per tenant, so that no tenant can evict all others' records.
pub const FORCED_RELEASES_PER_IDENTITY_MAX: usize = 4_096;
/// Maximum forced-release records per lock.
pub const FORCED_RELEASES_PER_LOCK_MAX: usize = 16;
/// Maximum cluster members. Each node must have capacity for their connections.
pub const MEMBERS_MAX: usize = 64;
/// Maximum increase of a node's start count or acknowledged sequence number in one command. Without
/// this limit, one forged command could make all of the node's later commands look outdated.
pub const NODE_STEP_MAX: u64 = 1 << 32;
/// The highest fencing token: 2^53 - 1, the largest exact integer in JavaScript.
pub const FENCING_TOKEN_MAX: u64 = (1 << 53) - 1;
/// Maximum units of work (an expiry, a grant or a disconnect) in one
/// [`crate::command::Action::Expire`] entry. Limits the delay for other commands to a few ms.
pub const EXPIRE_BUDGET: u32 = 1_000;
/// The cost of responding to one waiting request, in units of a log entry's work budget. The value
/// was measured by cancelling 20,000 waits on two CPU cores. With a cost of 11, other clients' p99
/// latency stayed below 50 ms (100 ms with a cost of 3), and the last response took 2.3 s.
pub const ANSWER_COST: u32 = 11;
/// Maximum units of work (expiries, grants and disconnects) for a log entry other than
/// [`crate::command::Action::Expire`]. The cleanup before the command and the command itself each
/// get this budget. It is small, so that a batch of entries costs no more than one `Expire` entry.
///
/// Outside this budget, a command may grant a shared lock to `2 * COMMAND_BUDGET` waiters.
pub const COMMAND_BUDGET: u32 = 16;

/// Maximum keep-alives in one log entry.
pub const KEEP_ALIVES_PER_ENTRY_MAX: usize = 1_000;
/// Maximum expired grants and waits that a command may remove before it runs, counted per lock key.
/// If more would have to be removed, the command is refused with
/// [`crate::outcome::Limit::Cleanup`].
pub const CLEANUP_BUDGET: u32 = 64;
/// Number of holders for which one unit of work is charged when a batch first changes their lock,
/// because that change may copy some of the holders for a snapshot in progress.
pub const HOLDERS_PER_COPY_UNIT: usize = 64;
/// Maximum tenants taken from each queue of overdue work for one round of round-robin cleanup.
pub const TURNS_PER_ROUND_MAX: usize = 64;
/// Maximum forced releases in the response to one keep-alive.
pub const FORCED_RELEASES_REPORTED_MAX: usize = 64;

/// Returns the bytes counted for a text of `len` bytes. The allocator rounds sizes up by at most
/// 25 %.
pub const fn text_bytes(len: usize) -> usize {
    len + len / 4
}

// A grant stores its attempts in 16 bits. Renewing a wait never raises them above this product.
const _: () = assert!(KEYS_PER_REQUEST_MAX * (1 + RETRY_ATTEMPTS_MAX as usize) < 1 << 16);
