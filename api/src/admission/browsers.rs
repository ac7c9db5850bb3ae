//! Logins to the console.
//!
//! The browser holds a cookie with the encrypted API key or admin token and an expiry. Every node
//! can decrypt the cookie, and then checks the key or token as in any other request. After the
//! login the page never has the secret, so no script can read it.

mod log_outs;
mod seal;
#[cfg(test)]
mod tests;

use std::time::Duration;

use data_encoding::HEXLOWER;
use evermind_protocol::Code;
use evermind_raft::peer::Secret;
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;

pub(crate) use self::log_outs::Browser;

use self::log_outs::LogOuts;
use self::seal::{LogInId, Seal};
use crate::contract::problem::Problem;
use crate::contract::secrets::hash;

/// The header that console requests must carry, as CSRF protection. Browsers send cookies
/// automatically, but another site cannot make them send this header.
pub(crate) const FROM_CONSOLE: HeaderName = HeaderName::from_static("x-evermind-console");

const LOGIN_LIFETIME_MS: u64 = 8 * 60 * 60 * 1_000;
/// The cookie name prefix that makes browsers accept the cookie only from this host over HTTPS, so
/// that another site of the domain cannot replace it (RFC 6265bis, section 4.1.3.2).
const HOST_ONLY: &str = "__Host-";

pub(crate) struct Browsers {
    /// The cookie name, unique per cluster. Browsers share cookies between the ports of a host, so
    /// two clusters of `evermind dev` would otherwise overwrite each other's cookies.
    cookie: String,
    seal: Seal,
    log_outs: Mutex<LogOuts>,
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
    ) -> Self {
        Self {
            // Only the part of the id that is public anyway: see `Seal::new`.
            cookie: format!("evermind-console-{}", HEXLOWER.encode(&cluster_id[..4])),
            seal: Seal::new(secret, cluster_id),
            log_outs: Mutex::default(),
            wall_ms: Box::new(wall_ms),
        }
    }

    /// Logs a browser in, replacing its previous login, and returns the `Set-Cookie` value.
    /// `identity` is `None` for an admin token. `is_secure` is true if the browser uses HTTPS.
    ///
    /// # Errors
    /// If the kernel provides no random bits.
    pub(crate) fn log_in(
        &self,
        (authorization, identity): (&HeaderValue, Option<&str>),
        before: &HeaderMap,
        is_secure: bool,
    ) -> Result<String, getrandom::Error> {
        let mut id = LogInId::default();
        getrandom::fill(&mut id)?;
        self.log_out(before);
        let expires_ms = (self.wall_ms)() + LOGIN_LIFETIME_MS;
        let team = identity.map_or([0; 32], |identity| hash(identity.as_bytes()).0);
        let contents = [
            &expires_ms.to_be_bytes(),
            &team[..8],
            authorization.as_bytes(),
        ];
        let value = self.seal.seal(id, contents.concat());
        Ok(self.set_cookie(&value, Duration::from_millis(LOGIN_LIFETIME_MS), is_secure))
    }

    /// Logs a browser out, and returns the `Set-Cookie` value that deletes its cookie. Only this
    /// node refuses a copy of the cookie from now on.
    pub(crate) fn log_out(&self, headers: &HeaderMap) -> String {
        if let Ok((browser, _)) = self.find(headers) {
            self.log_outs.lock().insert(browser, (self.wall_ms)());
        }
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

    /// Fails if a login has expired, or was ended at this node.
    pub(crate) fn check(&self, browser: Browser) -> Result<(), NotLoggedIn> {
        if (self.wall_ms)() >= browser.expires_ms {
            Err(NotLoggedIn::Expired)
        } else if self.log_outs.lock().contains(browser) {
            Err(NotLoggedIn::LoggedOut)
        } else {
            Ok(())
        }
    }

    /// Returns the valid login in the request's cookie, and its `Authorization` header.
    fn find(&self, headers: &HeaderMap) -> Result<(Browser, HeaderValue), NotLoggedIn> {
        let (value, _) = self.value(headers).ok_or(NotLoggedIn::NoCookie)?;
        let (browser, authorization) = self.open(value).ok_or(NotLoggedIn::Unreadable)?;
        self.check(browser).map(|()| (browser, authorization))
    }

    fn open(&self, value: &str) -> Option<(Browser, HeaderValue)> {
        let (id, contents) = self.seal.open(value)?;
        let (&expires_ms, rest) = contents.split_first_chunk()?;
        let (&team, authorization) = rest.split_first_chunk()?;
        let mut authorization = HeaderValue::from_bytes(authorization).ok()?;
        authorization.set_sensitive(true);
        let browser = Browser {
            id,
            expires_ms: u64::from_be_bytes(expires_ms),
            team,
        };
        Some((browser, authorization))
    }

    fn set_cookie(&self, value: &str, lifetime: Duration, is_secure: bool) -> String {
        let (prefix, secure) = if is_secure {
            (HOST_ONLY, "; Secure")
        } else {
            ("", "")
        };
        let (name, seconds) = (&self.cookie, lifetime.as_secs());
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
