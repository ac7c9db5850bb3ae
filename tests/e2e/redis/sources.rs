//! Scripts of the kinds that lock libraries have. The first argument of each is the holder.

/// Returns 1 if the holder has the lock afterwards.
pub(super) const ACQUIRE_OR_RENEW: &str = "
    local holder = redis.call('get', KEYS[1])
    if holder and holder ~= ARGV[1] then return 0 end
    redis.call('set', KEYS[1], ARGV[1], 'px', 600000)
    return 1";

/// Returns 1 if the holder had the lock, and still has it.
pub(super) const RENEW: &str = "
    if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
    return redis.call('pexpire', KEYS[1], 600000)";

/// Returns 1 if the holder had the lock.
pub(super) const RELEASE: &str = "
    if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
    return redis.call('del', KEYS[1])";

/// Acquires a re-entrant lock. Returns the holder's count, or 0 if the lock has another holder.
pub(super) const ENTER: &str = "
    if redis.call('exists', KEYS[1]) > redis.call('hexists', KEYS[1], ARGV[1]) then return 0 end
    local count = redis.call('hincrby', KEYS[1], ARGV[1], 1)
    redis.call('pexpire', KEYS[1], 600000)
    return count";

/// Undoes one [`ENTER`], unless the receipt `KEYS[2]` exists. Returns the count that is left, or
/// null for a caller that is not the holder.
pub(super) const LEAVE: &str = "
    local earlier = redis.call('get', KEYS[2])
    if earlier then return tonumber(earlier) end
    if not redis.call('hget', KEYS[1], ARGV[1]) then return false end
    local count = redis.call('hincrby', KEYS[1], ARGV[1], -1)
    if count == 0 then redis.call('del', KEYS[1]) end
    redis.call('set', KEYS[2], count, 'ex', 3600)
    return count";
