//! Every bound of the rules. Each holds for the whole cluster, as `apply` checks it.

/// Bytes in an identity id.
pub const IDENTITY_BYTES_MAX: usize = 64;
/// Bytes in a key.
pub const KEY_BYTES_MAX: usize = 512;
/// Keys that one request locks together.
pub const KEYS_PER_REQUEST_MAX: usize = 64;
/// Bytes in all keys of one request, if it has several. Keeps the record of a full queue below 128 MiB.
pub const KEY_SET_BYTES_MAX: usize = 4_096;
/// The longest waiting window of a request for several keys: 1 min. Free keys are kept for it meanwhile.
pub const SEVERAL_WINDOW_MS_MAX: u64 = 60_000;
/// Bytes in a holder's uuid or an idempotency key.
pub const HOLDER_BYTES_MAX: usize = 128;
/// The longest lease, and the most that may be left after an extend: 24 h.
pub const LEASE_MS_MAX: u64 = 86_400_000;
/// The longest waiting window: 10 min.
pub const WINDOW_MS_MAX: u64 = 600_000;
/// The longest `retryDelay` and `retryJitter` of a request.
pub const RETRY_STEP_MS_MAX: u64 = 60_000;
/// Retries of one acquire.
pub const RETRY_ATTEMPTS_MAX: u32 = 1000;
/// How long a waiter keeps its ticket after its last client has disconnected.
pub const DETACHED_MS: u64 = 3_000;
/// How long an idempotency key is kept after its answer.
pub const IDEMPOTENCY_MS: u64 = 60_000;
/// Idempotency keys in all.
pub const IDEMPOTENCY_KEYS_MAX: usize = 1_048_576;
/// Clients that number their operations, in all.
pub const CLIENTS_MAX: usize = 4_194_304;
/// The same of one identity.
pub const CLIENTS_PER_IDENTITY_MAX: usize = 1_048_576;
/// How long a client is known after its last operation, or after it has closed.
pub const CLIENT_SILENCE_MS: u64 = 60_000;
/// How old the first request of a client may be when it is applied, counted from its arrival at a
/// node.
pub const CLIENT_OPENING_MS: u64 = 10_000;
/// The highest number of an operation: 2^53 - 1, as every JSON reader holds such a number exactly.
pub const CLIENT_SEQUENCE_MAX: u64 = (1 << 53) - 1;
/// Ranges of settled operations above a client's mark.
pub const SETTLED_RANGES_MAX: usize = 16;
/// Decided operations of one client that it has not settled.
pub const CLIENT_OPERATIONS_MAX: usize = 1_024;
/// Acquires of one client that wait. Keeps its record below 16 MiB.
pub const CLIENT_WAITS_MAX: usize = 8_192;
/// Operations that are kept of all clients.
pub const CLIENT_OPERATIONS_IN_ALL_MAX: usize = 4_194_304;
/// A longer time without a log entry does not count as time that a request was on its way. While there
/// are leases, an entry carries the time at least every 1.25 s.
pub const LOG_GAP_MS: u64 = 3_000;
/// Operations of one node that may be open: not below its `answered_below`.
pub const OPEN_OPERATIONS_MAX: u64 = 65_536;
/// Waiters for one resource.
pub const WAITERS_PER_RESOURCE_MAX: usize = 10_000;
/// Waiters of one identity.
pub const WAITERS_PER_IDENTITY_MAX: usize = 131_072;
/// The shortest time for which a session lasts without a sign of life.
pub const SESSION_MS_MIN: u64 = 1_000;
/// Sessions in all.
pub const SESSIONS_MAX: usize = 131_072;
/// Sessions of one identity.
pub const SESSIONS_PER_IDENTITY_MAX: usize = 16_384;
/// The owners and metadata of all sessions.
pub const SESSION_TEXT_BYTES_MAX: usize = 32 << 20;
/// Locks that one session holds or waits for.
pub const CLAIMS_PER_SESSION_MAX: usize = 262_144;
/// Permits of one semaphore.
pub const PERMITS_MAX: u32 = 1_000_000;
/// How long the limit of a semaphore that was set with [`crate::command::Action::SetLimit`] is kept after its last use.
pub const PINNED_LIMIT_MS: u64 = 86_400_000;
/// Such limits in all.
pub const PINNED_LIMITS_MAX: usize = 131_072;
/// The same of one identity.
pub const PINNED_LIMITS_PER_IDENTITY_MAX: usize = 16_384;
/// Holders of one shared lock or semaphore. Others wait, even if there are permits. One command can
/// find that all of them have expired.
pub const HOLDERS_PER_RESOURCE_MAX: usize = 2_048;
/// The longest time for which a lock stays closed after its lease has expired.
pub const LOCK_DELAY_MS_MAX: u64 = 60_000;
/// A shared holder that keeps others out can extend its lease up to this many times its length after the grant, and
/// at least for [`MAX_HOLD_MS_MIN`].
pub const MAX_HOLD_LEASES: u64 = 10;
/// See [`MAX_HOLD_LEASES`].
pub const MAX_HOLD_MS_MIN: u64 = 60_000;
/// Locks held by one identity.
pub const LOCKS_PER_IDENTITY_MAX: usize = 2_097_152;
/// Locks held in all. The memory of a node is sized for this.
pub const LOCKS_MAX: usize = 4_194_304;
/// HTTP requests attached to one waiter.
pub const ATTACHMENTS_PER_WAITER_MAX: usize = 16;
/// Idempotency keys of one waiter.
pub const IDEMPOTENCY_KEYS_PER_WAITER_MAX: usize = 4;
/// Bytes in a licence's name.
pub const LICENCE_NAME_BYTES_MAX: usize = 128;
/// Bytes in the name of an API key.
pub const KEY_NAME_BYTES_MAX: usize = 128;
/// Licences, including revoked ones, whose usage is kept. Built-in licences are not counted.
pub const LICENCES_MAX: usize = 16_384;
/// API keys in all. Those of built-in licences, at most [`API_KEYS_PER_LICENCE_MAX`] of each, are
/// not counted.
pub const API_KEYS_MAX: usize = 65_536;
/// API keys of one licence.
pub const API_KEYS_PER_LICENCE_MAX: usize = 1_024;
/// Deleted keys that a licence remembers, so that deleting one twice is no failure. A built-in
/// licence remembers [`API_KEYS_PER_LICENCE_MAX`], as the configuration may list them for long.
pub const DELETED_KEYS_REMEMBERED: usize = 16;
/// Past periods with usage that a licence remembers: two years of months.
pub const PAST_PERIODS_MAX: usize = 24;
/// The most attempts a licence may allow: 2^53 - 1, as every JSON reader holds such a number
/// exactly.
pub const ALLOWANCE_MAX: u64 = (1 << 53) - 1;
/// The last use of an API key is recorded once in this time, in wall-clock ms.
pub const LAST_USE_EVERY_MS: u64 = 60_000;
/// Events of the audit log. The oldest is dropped for a new one.
pub const AUDIT_EVENTS_MAX: usize = 65_536;
/// Bytes in each text of an event. Only one of its texts is long.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;
/// Bytes in the owner of a lock.
pub const OWNER_BYTES_MAX: usize = 128;
/// Bytes in the metadata of a holder or a waiter.
pub const METADATA_BYTES_MAX: usize = 1_024;
/// What the description of a holder or a waiter counts for beside its texts: its memory.
pub const DESCRIPTION_OVERHEAD_BYTES: usize = 128;
/// Bytes in all descriptions: 256 MiB.
pub const DESCRIPTION_BYTES_MAX: usize = 256 << 20;
/// The same of one identity: 64 MiB.
pub const DESCRIPTION_BYTES_PER_IDENTITY_MAX: usize = 64 << 20;
/// Bytes in the reason of a forced release.
pub const REASON_BYTES_MAX: usize = 256;
/// Maximum time for which a forced release is reported to the former holder: 10 min.
pub const FORCED_RELEASE_MS: u64 = 600_000;
/// Forced releases that are remembered.
pub const FORCED_RELEASES_MAX: usize = 16_384;
/// Those of one identity, so that it cannot displace those of others.
pub const FORCED_RELEASES_PER_IDENTITY_MAX: usize = 4_096;
/// Those of one lock.
pub const FORCED_RELEASES_PER_LOCK_MAX: usize = 16;
/// Members at the same time. Their connections must find room at each node.
pub const MEMBERS_MAX: usize = 64;
/// How far one operation may raise the recorded incarnation or `answered_below` of its node. No
/// node gets there in one step. Without a bound, one forged operation would make every later one of
/// that node stale.
pub const NODE_STEP_MAX: u64 = 1 << 32;
/// The highest fencing token: 2^53 - 1, as every JSON reader holds such a number exactly.
pub const FENCING_TOKEN_MAX: u64 = (1 << 53) - 1;
/// Removals, grants and detachments of one [`crate::command::Action::Expire`]: some milliseconds of
/// work, as other commands wait for it.
pub const EXPIRE_BUDGET: u32 = 1_000;
/// A request that is answered because its wait ends counts as this many of them: the answer costs
/// its node far more than the end costs the table. With 3, the 20,000 waits of a deleted key raised
/// the p99 of other clients to 100 ms on two processors. With 11 it stays below 50 ms, and the last
/// of the 20,000 is answered after 2.3 s.
pub const ANSWER_COST: u32 = 11;
/// The same for every other command, before it and again with it. Enough to keep up when little
/// ends, and so little that a batch of commands costs no more than one
/// [`crate::command::Action::Expire`].
///
/// The command itself may also grant a shared lock to twice as many waiters.
pub const COMMAND_BUDGET: u32 = 16;

/// Keep-alives in one log entry.
pub const KEEP_ALIVES_PER_ENTRY_MAX: usize = 1_000;
