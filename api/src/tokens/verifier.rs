//! Verifies tokens under one version of the trust rules.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use evermind_lock::command::{KeyHash, KeyId};
use evermind_lock::limits::OWNER_BYTES_MAX;
use evermind_lock::names::{Owner, TrustText};
use evermind_lock::trust_rule::{TrustRule, TrustRules};
use parking_lot::Mutex;

use super::issuer::Issuer;
use super::jwt::{Jwt, Lifetime, refused};
use super::key_set::{KeySet, Signature};
use crate::contract::ids::key_id;
use crate::contract::problem::Problem;

/// The most verified tokens that are remembered. Beyond it, all are verified again.
const REMEMBERED_MAX: usize = 32_768;

/// A verified token.
pub(crate) struct Token {
    /// The API key that it acts as.
    pub(crate) key: KeyId,
    pub(crate) subject: TrustText,
    /// The subject, cut to the length of an owner label.
    pub(crate) owner: Owner,
    pub(crate) lifetime: Lifetime,
    /// The keys that verified it. They are dropped when the issuer publishes others.
    signers: Weak<KeySet>,
}

/// The reason why a token is not accepted.
pub(super) enum Rejection {
    /// No rule could accept it.
    Invalid(Problem),
    /// These rules do not accept it.
    Untrusted(Problem),
    /// None of these keys of its issuer has signed it.
    UnknownKey(Issuer, Arc<KeySet>),
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Invalid(problem) | Rejection::Untrusted(problem) => problem,
            Rejection::UnknownKey(..) => {
                refused("its signature is not from any key (`kid`) of its issuer")
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Verifier {
    rules: TrustRules,
    /// The keys of each rule. Rules with the same issuer and key source share them.
    issuers: HashMap<KeyId, Issuer>,
    remembered: Mutex<HashMap<KeyHash, Arc<Token>>>,
}

impl Verifier {
    pub(super) fn is_for(&self, rules: &TrustRules) -> bool {
        Arc::ptr_eq(&self.rules, rules)
    }

    /// Returns a verifier for other rules, which keeps the known keys and forgets all tokens.
    pub(super) fn with_rules(&self, rules: TrustRules) -> Self {
        let known = self.rules.iter();
        let mut by_source: HashMap<_, _> = known
            .map(|(id, rule)| ((&rule.issuer, &rule.keys), self.issuers[id].clone()))
            .collect();
        let mut issuers = HashMap::new();
        for (id, rule) in rules.iter() {
            let issuer = by_source.entry((&rule.issuer, &rule.keys));
            let issuer = issuer.or_insert_with(|| Issuer::new(&rule.issuer, &rule.keys));
            issuers.insert(*id, issuer.clone());
        }
        Self {
            rules,
            issuers,
            remembered: Mutex::default(),
        }
    }

    pub(super) fn remembered(&self, hash: &KeyHash) -> Option<Arc<Token>> {
        let token = self.remembered.lock().get(hash).cloned();
        token.filter(|token| token.signers.strong_count() > 0)
    }

    /// Verifies the token `text` with the keys that are known now, and remembers it under `hash`.
    ///
    /// This never waits, because a parsed token can be a hundred times as large as its text.
    pub(super) fn verify(
        &self,
        text: &[u8],
        hash: KeyHash,
        now_ms: u64,
    ) -> Result<Arc<Token>, Rejection> {
        let jwt = Jwt::parse(text).map_err(Rejection::Invalid)?;
        jwt.lifetime.check(now_ms).map_err(Rejection::Invalid)?;
        let (key, mismatch) = self.closest_rule(&jwt).map_err(untrusted)?;
        let issuer = &self.issuers[&key];
        let keys = issuer.keys();
        match keys.verify(text, &jwt.header) {
            Signature::Valid => {}
            Signature::UnknownKey => return Err(Rejection::UnknownKey(issuer.clone(), keys)),
            Signature::Invalid => {
                // Some issuers give a new key the id of the old one.
                issuer.want();
                return Err(untrusted("its signature is invalid".to_owned()));
            }
        }
        // Only the bearer of a genuine token learns about the patterns.
        if let Some(mismatch) = mismatch {
            return Err(untrusted(mismatch));
        }
        let token = Arc::new(Token {
            key,
            owner: owner(jwt.subject.as_str()),
            subject: jwt.subject,
            lifetime: jwt.lifetime,
            signers: Arc::downgrade(&keys),
        });
        let mut remembered = self.remembered.lock();
        if remembered.len() >= REMEMBERED_MAX {
            remembered.clear();
        }
        remembered.insert(hash, Arc::clone(&token));
        Ok(token)
    }

    /// Returns the rule whose keys must have signed the token, and the reason to refuse the token
    /// even then. Fails if no rule has its issuer and audience.
    fn closest_rule(&self, jwt: &Jwt) -> Result<(KeyId, Option<String>), String> {
        let no_rule = |what, name| format!("no trust rule matches its {what} {}", jwt.quote(name));
        let mut rules: Vec<_> = self.rules.iter().collect();
        rules.retain(|(_, rule)| rule.issuer.as_str() == jwt.issuer);
        if rules.is_empty() {
            return Err(no_rule("issuer (`iss`)", "iss"));
        }
        rules.retain(|(_, rule)| jwt.audiences.contains(rule.audience.as_str()));
        let Some(&(&any, _)) = rules.first() else {
            return Err(no_rule("audience (`aud`)", "aud"));
        };
        rules.retain(|(_, rule)| rule.subject.matches(jwt.subject.as_str()));
        let Some(&(&closest, rule)) = rules.first() else {
            return Ok((any, Some(no_rule("subject (`sub`)", "sub"))));
        };
        let mut matching = rules
            .iter()
            .filter(|(_, rule)| unmatched_claim(rule, jwt).is_none());
        Ok(match (matching.next(), matching.next()) {
            (Some(&(&only, _)), None) => (only, None),
            (Some(&(&first, _)), Some(&(&second, _))) => {
                let both = format!("{} and {}", key_id(first), key_id(second));
                (first, Some(format!("it matches two trust rules, {both}")))
            }
            (None, _) => {
                let name = unmatched_claim(rule, jwt).unwrap_or_default();
                let value = jwt.quote(name);
                let why = format!("no trust rule matches its claim `{name}`, which is {value}");
                (closest, Some(why))
            }
        })
    }
}

fn unmatched_claim<'a>(rule: &'a TrustRule, jwt: &Jwt) -> Option<&'a str> {
    let mut claims = rule.claims.iter();
    let (name, _) = claims.find(|(name, pattern)| !jwt.has_claim(name.as_str(), pattern))?;
    Some(name.as_str())
}

fn untrusted(why: String) -> Rejection {
    Rejection::Untrusted(refused(why))
}

fn owner(subject: &str) -> Owner {
    let cut = || {
        let end = subject.floor_char_boundary(OWNER_BYTES_MAX - "…".len());
        Owner::new(&format!("{}…", &subject[..end]))
    };
    let owner = Owner::new(subject).or_else(|_| cut());
    owner.expect("a subject is not empty, and has no control character")
}
