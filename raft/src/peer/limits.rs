//! Size and count limits of the peer transport. The timeouts are in [`super::PeerConfig`].

/// The largest frame in bytes, without its length prefix.
pub const FRAME_BYTES_MAX: usize = 16 << 20;
/// The largest frame in bytes during the handshake.
pub const HANDSHAKE_FRAME_BYTES_MAX: usize = 4 << 10;
/// Maximum number of in-flight append requests per connection; equals openraft's queue size.
pub const APPENDS_IN_FLIGHT_MAX: usize = 64;
/// Maximum bytes of in-flight append requests per connection.
pub const APPEND_BYTES_IN_FLIGHT_MAX: usize = 32 << 20;
/// Maximum number of in-flight forwarded commands per connection.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 65_536;
/// Maximum number of forwarded commands that one reply acknowledges.
pub(crate) const FORWARDS_PER_REPLY_MAX: usize = 256;
/// Maximum number of in-flight RPCs (heartbeats, votes, read index) per control connection.
pub const CALLS_IN_FLIGHT_MAX: usize = 1_024;
/// Maximum size of a snapshot chunk, in bytes.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 1 << 20;
/// Maximum number of unacknowledged snapshot chunks.
pub const SNAPSHOT_CHUNKS_IN_FLIGHT_MAX: usize = 4;
/// Maximum size of a chunk of the history of locks, in bytes. A heartbeat waits behind one at most.
pub const HISTORY_CHUNK_BYTES_MAX: usize = 32 << 10;
/// Maximum size of the source of a Redis client's Lua script, in bytes.
pub const SCRIPT_BYTES_MAX: usize = 8 << 10;
/// Maximum number of in-flight RPCs that licences cause per control connection. Their scripts delay
/// a heartbeat no more than a chunk of the history does.
pub(crate) const LICENCE_CALLS_IN_FLIGHT_MAX: usize = HISTORY_CHUNK_BYTES_MAX / SCRIPT_BYTES_MAX;
/// Maximum number of authenticated inbound connections.
pub const CONNECTIONS_MAX: usize = 256;
/// Maximum number of unauthenticated inbound connections. At the limit, the oldest is evicted.
pub const UNAUTHENTICATED_CONNECTIONS_MAX: usize = 64;
/// Maximum number of unauthenticated connections per IP address, unless a peer has authenticated
/// from it.
pub const UNAUTHENTICATED_CONNECTIONS_PER_ADDRESS_MAX: usize = 16;
