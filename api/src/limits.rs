//! Size limits and timeouts for connections and requests.

use std::num::NonZeroU32;
use std::time::Duration;

/// The maximum number of bytes of an oversized body that are read and discarded before the
/// connection closes, so that the client receives the error response instead of a TCP reset.
pub(crate) const DISCARD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The maximum size of a request head (request line and headers).
pub(crate) const HEAD_BYTES_MAX: usize = 32 * 1024;
/// The size of the read buffer: the largest head, plus the start of the body.
pub(crate) const READ_BUFFER_BYTES_MAX: usize = HEAD_BYTES_MAX + 1024;
pub(crate) const HEADERS_MAX: usize = 100;
/// The maximum length of an API key, a licence key or an admin token.
pub(crate) const SECRET_BYTES_MAX: usize = 256;
/// The maximum length of a JSON Web Token.
pub(crate) const TOKEN_BYTES_MAX: usize = 16 * 1024;
pub(crate) const REQUEST_ID_BYTES_MAX: usize = 128;
/// The maximum number of pipelined bytes that are buffered while a request is being served. Once
/// the buffer is full, the request must finish within [`AHEAD_TIMEOUT`].
pub(crate) const AHEAD_BYTES_MAX: usize = 16 * 1024;
/// The time that a request has to finish once the client has pipelined [`AHEAD_BYTES_MAX`] more
/// bytes. The server then stops reading the socket, so it can no longer detect a disconnect.
pub(crate) const AHEAD_TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum average rate at which a client must read a response, enforced once the write has
/// been blocked for [`Limits::write_timeout`].
pub(crate) const READ_BYTES_PER_SECOND_MIN: u32 = 16 * 1024;

/// The limits on connections and requests. [`Limits::default`] is for production; tests shorten the
/// times.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The maximum number of open connections, excluding the [`crate::HEALTH_CONNECTIONS_MAX`]
    /// reserved for health checks. At the limit, a new connection evicts an idle connection. If
    /// none is idle, the new connection gets 503 and is closed, so that its client can try another
    /// node instead of waiting in the listen backlog.
    pub connections_max: usize,
    /// The number of connections that the node has the CPU time to serve for clients of locks. Once
    /// those clients have two thirds of this number or of [`Self::connections_max`], a new
    /// connection can renew and release, but its acquire gets 429. By default, only
    /// [`Self::connections_max`] applies.
    pub lock_connections_max: usize,
    /// The number of worker threads that can run at the same time. The CPU time for large reads,
    /// and for the scripts of each licence, is proportional to it. The default is 1.
    pub parallelism: NonZeroU32,
    /// The timeout for reading a request's headers. For the first request it starts when the
    /// connection opens, and for a later request when the first byte arrives.
    pub head_timeout: Duration,
    /// The timeout for reading a request body, counted from the end of the headers.
    pub body_timeout: Duration,
    /// The keep-alive timeout: the maximum time from a response to the first byte of the next
    /// request.
    pub idle_timeout: Duration,
    /// The keep-alive timeout of a connection that has not presented a valid key.
    pub unauthenticated_idle_timeout: Duration,
    /// The time for which a response write may stay blocked before the client is disconnected. Each
    /// 16 KiB that the client reads in the meantime adds 1 s.
    pub write_timeout: Duration,
    /// The time for which a request may keep running after its client half-closes the connection.
    /// The server cannot distinguish a half-close from a disconnect. It therefore immediately
    /// cancels a request that is already older than this at the half-close, such as a waiting
    /// acquire.
    pub half_close_grace: Duration,
    /// The time that a handler may wait for Raft, in addition to any time in a lock's queue. On
    /// timeout the response is 504, or 503 for a read. The default, 11 s, is 1 s longer than the
    /// Raft layer's own timeout, which therefore normally expires first.
    pub answer_margin: Duration,
    /// A rate, in requests per second, that three separate limits use. For each client address, it
    /// limits requests with an unknown licence key or an invalid admin or metrics token. For each
    /// licence, it limits requests with the licence key, and also uses of the `force` permission.
    pub address_requests_per_second: NonZeroU32,
    /// During shutdown, how long an idle connection stays open for one last request.
    pub last_request_timeout: Duration,
    /// During shutdown, the time that open requests have to finish before their connections are
    /// closed.
    pub drain_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 50_000,
            lock_connections_max: usize::MAX,
            parallelism: NonZeroU32::MIN,
            head_timeout: Duration::from_secs(5),
            body_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(75),
            unauthenticated_idle_timeout: Duration::from_secs(5),
            write_timeout: Duration::from_secs(10),
            half_close_grace: Duration::from_millis(100),
            answer_margin: Duration::from_secs(11),
            address_requests_per_second: NonZeroU32::new(20).expect("20 is not 0"),
            last_request_timeout: Duration::from_millis(500),
            drain_timeout: Duration::from_secs(5),
        }
    }
}
