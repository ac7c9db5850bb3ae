//! Logins to the console.
//!
//! The browser holds a cookie with the encrypted API key or admin token and an expiry. Every node
//! can decrypt the cookie, and then checks the key or token as in any other request. After the
//! login the page never has the secret, so no script can read it.
//!
//! A ticket has the same contents under another key. It is exchanged for a cookie, and is then
//! recorded like a logout, so it needs no state of its own and works behind a load balancer.

mod seal;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use data_encoding::HEXLOWER;
use evermind_lock::limits::LOGOUT_HORIZON_MS;
use evermind_lock::logout::{Login, LoginGroup, Logouts};
use evermind_protocol::Code;
use evermind_raft::peer::Secret;
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;

use self::seal::{COOKIE_LABEL, LogInId, Seal, TICKET_LABEL};
use crate::contract::problem::Problem;
use crate::contract::secrets::hash;

/// The header that console requests must carry, as CSRF protection. Browsers send cookies
/// automatically, but another site cannot make them send this header.
pub(crate) const FROM_CONSOLE: HeaderName = HeaderName::from_static("x-evermind-console");

/// A login lasts 8 hours, which bounds the use of a stolen cookie.
const LOGIN_LIFETIME_MS: u64 = 8 * 60 * 60 * 1_000;
/// A ticket is a credential, and only has to last until a browser redeems it.
pub(crate) const TICKET_LIFETIME_MS: u64 = 60_000;
/// The most logouts that one node keeps proposing while the cluster has no leader.
pub(crate) const PENDING_LOGOUTS_MAX: usize = 1_024;
/// The cookie name prefix that makes browsers accept the cookie only from this host over HTTPS, so
/// that another site of the domain cannot replace it (RFC 6265bis, section 4.1.3.2).
const HOST_ONLY: &str = "__Host-";

/// A console login, stored as an extension in the browser's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Browser {
    pub(crate) group: LoginGroup,
    pub(crate) login: Login,
}

pub(crate) struct Browsers {
    /// The cookie name, unique per cluster. Browsers share cookies between the ports of a host, so
    /// two clusters of `evermind dev` would otherwise overwrite each other's cookies.
    cookie: String,
    seal: Seal,
    ticket_seal: Seal,
    /// The logouts that this node could not replicate at once, and the tickets that were used here.
    local_logouts: Mutex<BTreeMap<LoginGroup, Logouts>>,
    /// Returns `true` if the lock table has the logout of a login.
    is_logged_out: Box<dyn Fn(Browser) -> bool + Send + Sync>,
    /// Returns Unix time, in ms.
    wall_ms: Box<dyn Fn() -> u64 + Send + Sync>,
}

/// The reason why a request of the console has no valid login.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotLoggedIn {
    #[error("the browser sent no login cookie; log in, and allow cookies for this site")]
    NoCookie,
    #[error(
        "this node cannot decrypt the login cookie; log in again, and if that fails, check that all nodes have the same cluster secret"
    )]
    Unreadable,
    #[error("the login has expired; log in again")]
    Expired,
    #[error("this browser has logged out")]
    LoggedOut,
    #[error(
        "this login link has expired, was already used, or is not for this cluster; run `evermind console` again"
    )]
    InvalidTicket,
}

impl From<NotLoggedIn> for Problem {
    fn from(reason: NotLoggedIn) -> Self {
        Problem::new(Code::Unauthorized, reason.to_string())
    }
}

impl Browsers {
    pub(crate) fn new(
        secret: Option<&Secret>,
        cluster_id: &[u8; 16],
        wall_ms: impl Fn() -> u64 + Send + Sync + 'static,
        is_logged_out: impl Fn(Browser) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            // Only the part of the id that is public anyway: see `Seal::new`.
            cookie: format!("evermind-console-{}", HEXLOWER.encode(&cluster_id[..4])),
            seal: Seal::new(COOKIE_LABEL, secret, cluster_id),
            ticket_seal: Seal::new(TICKET_LABEL, secret, cluster_id),
            local_logouts: Mutex::default(),
            is_logged_out: Box::new(is_logged_out),
            wall_ms: Box::new(wall_ms),
        }
    }

    /// Logs a browser in, and returns the `Set-Cookie` value.
    /// `who` is the `Authorization` header and its tenant, which is `None` for an admin token.
    /// `is_secure` is true if the browser uses HTTPS.
    ///
    /// # Errors
    /// If the kernel provides no random bits.
    pub(crate) fn log_in(
        &self,
        who: (&HeaderValue, Option<&str>),
        is_secure: bool,
    ) -> Result<String, getrandom::Error> {
        let value = self.new_login(&self.seal, who)?;
        Ok(self.set_cookie(&value, Duration::from_millis(LOGIN_LIFETIME_MS), is_secure))
    }

    /// Returns a ticket for one [`Self::log_in`] within [`TICKET_LIFETIME_MS`].
    pub(crate) fn ticket(
        &self,
        who: (&HeaderValue, Option<&str>),
    ) -> Result<String, getrandom::Error> {
        self.new_login(&self.ticket_seal, who)
    }

    /// Uses up a ticket at this node. Returns its `Authorization` header, and the login that the
    /// caller must end at the other nodes.
    pub(crate) fn redeem(&self, ticket: &str) -> Result<(Browser, HeaderValue), NotLoggedIn> {
        let opened = Self::open(&self.ticket_seal, ticket);
        let (browser, authorization) = opened.ok_or(NotLoggedIn::InvalidTicket)?;
        let issued_ms = browser.login.expires_ms.saturating_sub(LOGIN_LIFETIME_MS);
        if issued_ms.abs_diff((self.wall_ms)()) >= TICKET_LIFETIME_MS
            || (self.is_logged_out)(browser)
            || !self.log_out_locally(browser)
        {
            return Err(NotLoggedIn::InvalidTicket);
        }
        Ok((browser, authorization))
    }

    fn new_login(
        &self,
        seal: &Seal,
        (authorization, tenant): (&HeaderValue, Option<&str>),
    ) -> Result<String, getrandom::Error> {
        let mut id = LogInId::default();
        getrandom::fill(&mut id)?;
        let expires_ms = (self.wall_ms)() + LOGIN_LIFETIME_MS;
        let team = tenant.map_or([0; 32], |tenant| hash(tenant.as_bytes()).0);
        let contents = [
            &expires_ms.to_be_bytes(),
            &team[..8],
            authorization.as_bytes(),
        ];
        Ok(seal.seal(id, contents.concat()))
    }

    /// Returns the login in the request's cookie, if other nodes still accept it.
    pub(crate) fn login_of(&self, headers: &HeaderMap) -> Option<Browser> {
        let (browser, _) = Self::open(&self.seal, self.value(headers)?.0)?;
        let has_ended = matches!(self.check(browser), Err(NotLoggedIn::Expired))
            || (self.is_logged_out)(browser);
        (!has_ended).then_some(browser)
    }

    /// Ends a login at this node only, until it restarts. Returns `false` if it had ended here before.
    pub(crate) fn log_out_locally(&self, browser: Browser) -> bool {
        let mut groups = self.local_logouts.lock();
        let logouts = groups.entry(browser.group).or_default();
        let was_valid = !logouts.covers(browser.login);
        logouts.insert(browser.login);
        was_valid
    }

    /// Returns the `Set-Cookie` value that deletes the request's cookie.
    pub(crate) fn delete_cookie(&self, headers: &HeaderMap) -> String {
        let is_secure = self.value(headers).is_some_and(|(_, is_secure)| is_secure);
        self.set_cookie("", Duration::ZERO, is_secure)
    }

    /// Authenticates a console request: sets its `Authorization` header to the API key or admin
    /// token in its cookie. Returns `None` for a request of any other client.
    pub(crate) fn authorize(
        &self,
        headers: &mut HeaderMap,
    ) -> Option<Result<Browser, NotLoggedIn>> {
        if !headers.contains_key(&FROM_CONSOLE) || headers.contains_key(AUTHORIZATION) {
            return None;
        }
        Some(self.find(headers).map(|(browser, authorization)| {
            headers.insert(AUTHORIZATION, authorization);
            browser
        }))
    }

    /// Fails if a login has expired, or was ended.
    pub(crate) fn check(&self, browser: Browser) -> Result<(), NotLoggedIn> {
        let left_ms = browser.login.expires_ms.saturating_sub((self.wall_ms)());
        let covers = |logouts: &Logouts| logouts.covers(browser.login);
        // A cookie from a clock that was far ahead would otherwise last for years.
        if left_ms == 0 || left_ms > LOGOUT_HORIZON_MS {
            Err(NotLoggedIn::Expired)
        } else if (self.is_logged_out)(browser)
            || self
                .local_logouts
                .lock()
                .get(&browser.group)
                .is_some_and(covers)
        {
            Err(NotLoggedIn::LoggedOut)
        } else {
            Ok(())
        }
    }

    /// Returns the valid login in the request's cookie, and its `Authorization` header.
    fn find(&self, headers: &HeaderMap) -> Result<(Browser, HeaderValue), NotLoggedIn> {
        let (value, _) = self.value(headers).ok_or(NotLoggedIn::NoCookie)?;
        let (browser, authorization) =
            Self::open(&self.seal, value).ok_or(NotLoggedIn::Unreadable)?;
        self.check(browser).map(|()| (browser, authorization))
    }

    /// Unseals a login cookie, and returns its browser and the `Authorization` header that it
    /// stands for.
    fn open(seal: &Seal, value: &str) -> Option<(Browser, HeaderValue)> {
        let (id, contents) = seal.open(value)?;
        let (&expires_ms, rest) = contents.split_first_chunk()?;
        let (&team, authorization) = rest.split_first_chunk()?;
        let mut authorization = HeaderValue::from_bytes(authorization).ok()?;
        authorization.set_sensitive(true);
        let browser = Browser {
            group: LoginGroup(team),
            login: Login {
                expires_ms: u64::from_be_bytes(expires_ms),
                id,
            },
        };
        Some((browser, authorization))
    }

    fn set_cookie(&self, value: &str, lifetime: Duration, is_secure: bool) -> String {
        let (prefix, secure) = if is_secure {
            (HOST_ONLY, "; Secure")
        } else {
            ("", "")
        };
        let name = &self.cookie;
        let seconds = lifetime.as_secs();
        format!(
            "{prefix}{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"
        )
    }

    /// Returns the value of the browser's cookie, and whether the cookie is HTTPS-only. An
    /// HTTPS-only cookie takes precedence.
    fn value<'a>(&self, headers: &'a HeaderMap) -> Option<(&'a str, bool)> {
        let cookies = headers.get_all(COOKIE).iter();
        let cookies = cookies.filter_map(|value| value.to_str().ok());
        let pairs = cookies.flat_map(|text| text.split("; "));
        let values = pairs.filter_map(|pair| {
            let secure = pair.strip_prefix(HOST_ONLY);
            let value = secure.unwrap_or(pair).strip_prefix(self.cookie.as_str())?;
            Some((value.strip_prefix('=')?, secure.is_some()))
        });
        values.max_by_key(|(_, is_secure)| *is_secure)
    }
}
