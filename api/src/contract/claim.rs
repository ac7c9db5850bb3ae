//! Reads the options of an acquire: mode, permits, session and lock delay.

use evermind_lock::command::SessionId;
use evermind_lock::limits::PERMITS_MAX;
use evermind_protocol::Mode;

use super::fields::Fields;
use super::ids::parse_session;
use super::problem::Problem;

pub(crate) const MODE: &str = "mode";
pub(crate) const PERMITS: &str = "permits";
pub(crate) const LIMIT: &str = "limit";
pub(crate) const MAX_HOLD: &str = "maxHold";
pub(crate) const LOCK_DELAY: &str = "lockDelay";
pub(crate) const SESSION: &str = "session";

/// Reads the lock mode. Never returns [`Mode::Other`].
pub(crate) fn mode<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<Mode>, Problem> {
    let text = fields.optional_text(MODE, &"exclusive or shared")?;
    match text.as_deref() {
        None => Ok(None),
        Some("exclusive") => Ok(Some(Mode::Exclusive)),
        Some("shared") => Ok(Some(Mode::Shared)),
        Some(_) => Err(Problem::invalid("mode must be exclusive or shared")),
    }
}

/// Reads the `session` field of an acquire, which cannot be combined with `lease`.
pub(crate) fn session<const N: usize>(
    fields: &Fields<'_, N>,
    lease_ms: Option<u64>,
) -> Result<Option<SessionId>, Problem> {
    let Some(text) = fields.optional_text(SESSION, &"the id of a session")? else {
        return Ok(None);
    };
    if lease_ms.is_some() {
        return Err(Problem::invalid(
            "`lease` and `session` cannot be combined, nor can `noExpiry` and `session`: a lock with a session is held until the session expires",
        ));
    }
    let id = parse_session(&text);
    let id = id.ok_or_else(|| Problem::invalid("session must be a session id (evs_…)"))?;
    Ok(Some(id))
}

pub(crate) fn count<const N: usize>(
    fields: &Fields<'_, N>,
    name: &str,
) -> Result<Option<u32>, Problem> {
    let count = fields.optional_number(name, 1..=PERMITS_MAX.into())?;
    Ok(count.map(|count| u32::try_from(count).expect("the count is at most PERMITS_MAX")))
}
