//! The Lua source of each script. [`super::RedisOp`] describes the replies.

pub(super) const TRY_OR_RENEW: &str = "
local holder = redis.call('get', KEYS[1])
if holder == ARGV[1] then return 1 + redis.call('pexpire', KEYS[1], ARGV[2]) end
if holder then return 0 end
redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2])
return 1";

pub(super) const ADD_TO_LEASE: &str = "
if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('pexpire', KEYS[1], redis.call('pttl', KEYS[1]) + ARGV[2])";

pub(super) const TRY_BOTH: &str = "
if redis.call('exists', unpack(KEYS)) > 0 then return 0 end
for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'px', ARGV[2]) end
return 1";

pub(super) const RENEW_BOTH: &str = "
local renewed = 0
for nth, key in ipairs(KEYS) do
  if redis.call('get', key) == ARGV[1] then
    renewed = renewed + nth * redis.call('pexpire', key, ARGV[2])
  end
end
return renewed";

pub(super) const ENTER: &str = "
local lock, field = KEYS[1], ARGV[1]
if redis.call('exists', lock) == 1 and redis.call('hexists', lock, field) == 0 then
  return redis.call('pttl', lock)
end
redis.call('hincrby', lock, field, 1)
redis.call('pexpire', lock, ARGV[2])";

pub(super) const LEAVE: &str = "
local lock, receipt, field = KEYS[1], KEYS[2], ARGV[1]
local reply = redis.call('get', receipt)
if reply then return tonumber(reply) end
if redis.call('hexists', lock, field) == 0 then return nil end
reply = 0
if redis.call('hincrby', lock, field, -1) == 0 then reply = redis.call('del', lock) end
redis.call('set', receipt, reply, 'px', ARGV[2])
return reply";
