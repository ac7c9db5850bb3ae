//! Browsers that are logged in to the console of this node.
//!
//! The browser holds a cookie with a random id, which this node maps to the API key or admin token.
//! After the login the page never has the secret, so no script can read it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use data_encoding::HEXLOWER;
use evermind_lock::command::KeyHash;
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;

use crate::contract::secrets::hash;

/// The header that console requests must carry, as CSRF protection. Browsers send cookies
/// automatically, but another site cannot make them send this header.
pub(crate) const FROM_CONSOLE: HeaderName = HeaderName::from_static("x-evermind-console");

pub(crate) const LOGIN_LIFETIME: Duration = Duration::from_hours(8);
/// The maximum number of console logins per identity. All admin tokens together count as one
/// identity. At the limit, a new login evicts the oldest login.
const OWN_BROWSERS_MAX: usize = 64;
/// The maximum number of console logins with API keys. Admin token logins do not count. At the
/// limit, a new login evicts the oldest login of the identity that has the most.
const BROWSERS_MAX: usize = 1_024;
/// The cookie name prefix that makes browsers accept the cookie only from this host over HTTPS, so
/// that another site of the domain cannot replace it (RFC 6265bis, section 4.1.3.2).
const HOST_ONLY: &str = "__Host-";

pub(crate) struct Browsers {
    /// The cookie name, unique per node. Browsers share cookies between the ports of a host, so the
    /// nodes of `evermind dev` would otherwise overwrite each other's cookies.
    cookie: String,
    /// The logins, keyed by the hash of the cookie's id.
    known: Mutex<HashMap<KeyHash, LogIn>>,
}

struct LogIn {
    authorization: HeaderValue,
    /// The identity (tenant) of the API key; `None` for an admin token.
    team: Option<String>,
    since: Instant,
}

/// The id of a console login, stored as an extension in the browser's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Browser(KeyHash);

impl Browsers {
    pub(crate) fn new() -> Self {
        let mut own = [0; 4];
        // Ignoring a failure is safe: without randomness, `log_in` fails too.
        let _ = getrandom::fill(&mut own);
        Self {
            cookie: format!("evermind-console-{}", HEXLOWER.encode(&own)),
            known: Mutex::default(),
        }
    }

    /// Logs a browser in, replacing its previous login, and returns the `Set-Cookie` value.
    /// `is_secure` is true if the browser uses HTTPS.
    ///
    /// # Errors
    /// If the kernel provides no random bits.
    pub(crate) fn log_in(
        &self,
        (authorization, team): (HeaderValue, Option<String>),
        before: &HeaderMap,
        is_secure: bool,
    ) -> Result<String, getrandom::Error> {
        let mut id = [0; 32];
        getrandom::fill(&mut id)?;
        let id = HEXLOWER.encode(&id);
        let since = Instant::now();
        self.log_out(before);
        let mut known = self.known.lock();
        known.retain(|_, log_in| since.duration_since(log_in.since) < LOGIN_LIFETIME);
        evict_one(&mut known, OWN_BROWSERS_MAX, |log_in| log_in.team == team);
        if team.is_some()
            && let Some(largest) = largest_team_if_full(&known)
        {
            evict_one(&mut known, 1, |log_in| {
                log_in.team.as_ref() == Some(&largest)
            });
        }
        let log_in = LogIn {
            authorization,
            team,
            since,
        };
        known.insert(hash(id.as_bytes()), log_in);
        Ok(self.set_cookie(&id, LOGIN_LIFETIME, is_secure))
    }

    /// Logs a browser out, and returns the `Set-Cookie` value that deletes its cookie.
    pub(crate) fn log_out(&self, headers: &HeaderMap) -> String {
        let id = self.id(headers);
        if let Some((id, _)) = id {
            self.known.lock().remove(&hash(id.as_bytes()));
        }
        self.set_cookie(
            "",
            Duration::ZERO,
            id.is_some_and(|(_, is_secure)| is_secure),
        )
    }

    fn set_cookie(&self, id: &str, for_: Duration, is_secure: bool) -> String {
        let (prefix, secure) = if is_secure {
            (HOST_ONLY, "; Secure")
        } else {
            ("", "")
        };
        let (name, seconds) = (&self.cookie, for_.as_secs());
        format!("{prefix}{name}={id}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}")
    }

    /// Returns the id in the browser's cookie, and whether the cookie is HTTPS-only. An HTTPS-only
    /// cookie takes precedence.
    fn id<'a>(&self, headers: &'a HeaderMap) -> Option<(&'a str, bool)> {
        let cookies = headers.get_all(COOKIE).iter();
        let cookies = cookies.filter_map(|value| value.to_str().ok());
        let pairs = cookies.flat_map(|text| text.split("; "));
        let ids = pairs.filter_map(|pair| {
            let secure = pair.strip_prefix(HOST_ONLY);
            let id = secure.unwrap_or(pair).strip_prefix(self.cookie.as_str())?;
            Some((id.strip_prefix('=')?, secure.is_some()))
        });
        ids.max_by_key(|(_, is_secure)| *is_secure)
    }

    /// Authenticates a console request: finds the login that the request's cookie identifies, and
    /// sets the `Authorization` header to that login's API key or admin token.
    pub(crate) fn authorize(&self, headers: &mut HeaderMap) -> Option<Browser> {
        if !headers.contains_key(&FROM_CONSOLE) || headers.contains_key(AUTHORIZATION) {
            return None;
        }
        let browser = Browser(hash(self.id(headers)?.0.as_bytes()));
        let known = self.known.lock();
        let log_in = known.get(&browser.0).filter(|log_in| log_in.is_live())?;
        headers.insert(AUTHORIZATION, log_in.authorization.clone());
        Some(browser)
    }

    pub(crate) fn is_logged_in(&self, browser: Browser) -> bool {
        let known = self.known.lock();
        known.get(&browser.0).is_some_and(LogIn::is_live)
    }
}

impl LogIn {
    fn is_live(&self) -> bool {
        self.since.elapsed() < LOGIN_LIFETIME
    }
}

/// Returns the identity with the most logins, if there are [`BROWSERS_MAX`] logins with API keys.
fn largest_team_if_full(known: &HashMap<KeyHash, LogIn>) -> Option<String> {
    let mut counts = HashMap::<&String, usize>::new();
    for team in known.values().filter_map(|log_in| log_in.team.as_ref()) {
        *counts.entry(team).or_default() += 1;
    }
    let is_full = counts.values().sum::<usize>() >= BROWSERS_MAX;
    let (largest, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    is_full.then(|| largest.clone())
}

/// Evicts the oldest login that matches `is_one`, if at least `max` logins match.
fn evict_one(known: &mut HashMap<KeyHash, LogIn>, max: usize, is_one: impl Fn(&LogIn) -> bool) {
    let these = || known.iter().filter(|(_, log_in)| is_one(log_in));
    if these().count() >= max
        && let Some((oldest, _)) = these().min_by_key(|(_, log_in)| log_in.since)
    {
        let oldest = *oldest;
        known.remove(&oldest);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    fn request(cookie: &str, is_from_console: bool) -> HeaderMap {
        let pair = cookie.split(';').next().unwrap();
        let mut headers = HeaderMap::new();
        headers.insert(COOKIE, format!("a=b; {pair}").parse().unwrap());
        if is_from_console {
            headers.insert(FROM_CONSOLE, HeaderValue::from_static("1"));
        }
        headers
    }

    fn authorization(browsers: &Browsers, mut headers: HeaderMap) -> Option<HeaderValue> {
        browsers.authorize(&mut headers);
        headers.remove(AUTHORIZATION)
    }

    #[test]
    fn a_cookie_stands_for_a_key_until_the_log_out() {
        let browsers = Browsers::new();
        let key = HeaderValue::from_static("Bearer k");
        let log_in = |before: &HeaderMap| {
            let team = Some("acme".to_owned());
            browsers.log_in((key.clone(), team), before, true).unwrap()
        };
        let before = log_in(&HeaderMap::new());
        let cookie = log_in(&request(&before, true));
        // One log-in for each browser.
        assert_eq!(authorization(&browsers, request(&before, true)), None);
        assert!(cookie.starts_with("__Host-"), "{cookie}");
        assert!(
            cookie.ends_with("; HttpOnly; SameSite=Strict; Secure"),
            "{cookie}"
        );
        assert!(!cookie.contains("Bearer"));
        let mut headers = request(&cookie, true);
        // A cookie that was planted by another site of the same domain.
        let planted = cookie.replace("__Host-", "").replace('=', "=0");
        headers.append(COOKIE, planted.parse().unwrap());
        assert_eq!(authorization(&browsers, headers), Some(key.clone()));
        // Another site can make a browser send the cookie, but not the header.
        assert_eq!(authorization(&browsers, request(&cookie, false)), None);
        assert_eq!(
            authorization(&Browsers::new(), request(&cookie, true)),
            None
        );
        let browser = browsers.authorize(&mut request(&cookie, true)).unwrap();
        assert!(browsers.is_logged_in(browser));
        let over = browsers.log_out(&request(&cookie, true));
        assert!(!browsers.is_logged_in(browser));
        assert!(over.contains("=; ") && over.contains("Max-Age=0"), "{over}");
        assert_eq!(authorization(&browsers, request(&cookie, true)), None);
    }

    #[test]
    fn the_number_of_browsers_is_bounded() {
        let browsers = Browsers::new();
        let log_in = |team: Option<String>| {
            let who = (HeaderValue::from_static("Bearer k"), team);
            browsers.log_in(who, &HeaderMap::new(), false).unwrap()
        };
        let operator = log_in(None);
        let other = log_in(Some("other".into()));
        for _ in 0..=BROWSERS_MAX {
            log_in(Some("acme".into()));
        }
        assert_eq!(browsers.known.lock().len(), OWN_BROWSERS_MAX + 2);
        for number in 0..BROWSERS_MAX {
            log_in(Some(format!("greedy-{}", number % 32)));
        }
        assert!(authorization(&browsers, request(&other, true)).is_some());
        for team in 0..=BROWSERS_MAX {
            log_in(Some(team.to_string()));
        }
        assert_eq!(browsers.known.lock().len(), BROWSERS_MAX + 1);
        assert!(authorization(&browsers, request(&operator, true)).is_some());
    }
}
