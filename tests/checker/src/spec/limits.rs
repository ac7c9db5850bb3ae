//! The numbers of the contract (`docs/limits.md`), written a second time, so that the model is not wrong
//! together with the server.

/// 24 h.
pub(super) const LEASE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// 10 min.
pub(super) const WINDOW_MS_MAX: u64 = 10 * 60 * 1_000;
pub(super) const RETRY_ATTEMPTS_MAX: u32 = 1_000;
/// How long a waiter without a connected client keeps its position.
pub(super) const DETACHED_MS: u64 = 3_000;
/// How long the outcome under an `Idempotency-Key` is kept.
pub(super) const IDEMPOTENCY_MS: u64 = 60_000;
pub(super) const IDEMPOTENCY_KEYS_MAX: usize = 1 << 20;
pub(super) const IDEMPOTENCY_KEYS_PER_WAITER_MAX: usize = 4;
/// How long a client is known after it was last heard of.
pub(super) const CLIENT_SILENCE_MS: u64 = 60_000;
/// How old the first request of a client may be when it is applied.
pub(super) const CLIENT_OPENING_MS: u64 = 10_000;
/// Operations of one client that it has not settled.
pub(super) const CLIENT_OPERATIONS_MAX: usize = 1_024;
/// The same of those that wait.
pub(super) const CLIENT_WAITS_MAX: usize = 8_192;
/// A time without log entries that is longer counts as none for a request on its way.
pub(super) const LOG_GAP_MS: u64 = 3_000;
/// Ranges of settled operations above the first that is not.
pub(super) const SETTLED_RANGES_MAX: usize = 16;
pub(super) const ATTACHMENTS_PER_WAITER_MAX: usize = 16;
/// Open requests of one node.
pub(super) const OPEN_OPERATIONS_MAX: u64 = 65_536;
pub(super) const WAITERS_PER_RESOURCE_MAX: usize = 10_000;
pub(super) const WAITERS_PER_IDENTITY_MAX: usize = 131_072;
pub(super) const SESSION_MS_MIN: u64 = 1_000;
pub(super) const SESSIONS_MAX: usize = 131_072;
pub(super) const SESSIONS_PER_IDENTITY_MAX: usize = 16_384;
pub(super) const CLAIMS_PER_SESSION_MAX: usize = 262_144;
pub(super) const PERMITS_MAX: u32 = 1_000_000;
pub(super) const HOLDERS_PER_RESOURCE_MAX: usize = 2_048;
/// How long the limit that someone has set is kept after the last use: 24 h.
pub(super) const PINNED_LIMIT_MS: u64 = 24 * 60 * 60 * 1_000;
pub(super) const PINNED_LIMITS_MAX: usize = 131_072;
pub(super) const PINNED_LIMITS_PER_IDENTITY_MAX: usize = 16_384;
/// How long a lock stays closed after an expired lease, at most.
pub(super) const LOCK_DELAY_MS_MAX: u64 = 60_000;
/// Shared holders that keep others out have the resource for so many leases.
pub(super) const MAX_HOLD_LEASES: u64 = 10;
/// And at least for a minute.
pub(super) const MAX_HOLD_MS_MIN: u64 = 60_000;
pub(super) const LOCKS_PER_IDENTITY_MAX: usize = 2_097_152;
pub(super) const LOCKS_MAX: usize = 4_194_304;
pub(super) const LICENCES_MAX: usize = 16_384;
pub(super) const API_KEYS_MAX: usize = 65_536;
pub(super) const API_KEYS_PER_LICENCE_MAX: usize = 1_024;
/// Attempts in a period.
pub(super) const ALLOWANCE_MAX: u64 = (1 << 53) - 1;
/// Earlier periods whose usage a licence keeps.
pub(super) const PAST_PERIODS_MAX: usize = 24;
/// The last use of an API key is recorded this often, by the wall clock.
pub(super) const LAST_USE_EVERY_MS: u64 = 60_000;
/// Deleted API keys that a licence remembers.
pub(super) const DELETED_KEYS_REMEMBERED: usize = 16;
pub(super) const MEMBERS_MAX: usize = 64;
/// How far one operation may advance the counters of its node.
pub(super) const NODE_STEP_MAX: u64 = 1 << 32;
/// Ends and grants in one expiry entry.
pub(super) const WORK_OF_EXPIRE: u32 = 1_000;
/// The same before a command, and again after it.
pub(super) const WORK_OF_COMMAND: u32 = 16;
/// A notified request counts as this many ends.
pub(super) const ANSWER_COST: u32 = 11;
/// How long the former holder of a lock is told that someone else released it.
pub(super) const FORCED_RELEASE_MS: u64 = 600_000;
pub(super) const FORCED_RELEASES_MAX: usize = 16_384;
pub(super) const AUDIT_EVENTS_MAX: usize = 65_536;
pub(super) const FORCED_RELEASES_PER_IDENTITY_MAX: usize = 4_096;
pub(super) const FORCED_RELEASES_PER_LOCK_MAX: usize = 16;
