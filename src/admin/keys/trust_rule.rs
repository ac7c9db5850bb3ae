//! The flags of `evermind keys create` that describe a trust rule, and the messages about a rule.

use std::collections::BTreeMap;
use std::path::PathBuf;

use evermind_client::{Code, Error, LicenceInfo, NewTrustRule, TrustRule, TrustRuleRequest};
use evermind_process::exit::Failure;
use evermind_process::{file, say};

use super::{DEFAULT_PERMISSIONS, Terms};
use crate::admin::licences;
use crate::cli::client_error::to_failure;

/// The progress message while a rule is created.
pub(super) const FETCHING: &str = "no response yet; the node may be waiting for the issuer";

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Trust rule")]
pub(super) struct Args {
    /// Accept tokens whose claim `iss` is exactly this URL. The nodes fetch the signing keys from
    /// its discovery document
    #[arg(long, value_name = "URL", requires_all = ["audience", "subject"])]
    #[arg(help = "Accept the tokens of this issuer", long_help)]
    issuer: Option<String>,
    /// Value that the claim `aud` must contain. An issuer and audience belong to one licence
    #[arg(long, value_name = "TEXT", requires = "issuer")]
    #[arg(help = "Value that the claim `aud` must contain", long_help)]
    audience: Option<String>,
    /// Pattern for the whole claim `sub`. A `*` must follow an owner or a namespace and a `:` or
    /// `/`, as in `repo:acme/*` or `system:serviceaccount:prod:*`
    #[arg(long, value_name = "PATTERN", requires = "issuer")]
    #[arg(help = "Pattern for the claim `sub`", long_help)]
    subject: Option<String>,
    /// Pattern for another claim (repeatable). A name that starts with `/` is a JSON Pointer
    #[arg(long, value_name = "NAME=PATTERN", requires = "issuer")]
    #[arg(help = "Pattern for another claim; repeatable", long_help)]
    claim: Vec<String>,
    /// CA certificates (PEM) that verify the issuer's server [default: the nodes' trust store]
    #[arg(long, value_name = "FILE", requires = "issuer")]
    #[arg(help = "CA certificates (PEM) of the issuer's server", long_help)]
    issuer_ca: Option<PathBuf>,
    /// The issuer's public keys, as a JWK Set. The nodes then never contact the issuer
    #[arg(long, value_name = "FILE", requires = "issuer")]
    #[arg(conflicts_with = "issuer_ca")]
    #[arg(help = "The issuer's public keys, as a JWK Set", long_help)]
    jwks: Option<PathBuf>,
    /// Replace this trust rule atomically, for example `key_7`. No setting is inherited, so repeat
    /// its restrictions
    #[arg(long, value_name = "KEY_ID", requires = "issuer")]
    #[arg(help = "Replace this trust rule atomically", long_help)]
    replace: Option<String>,
    /// Let the replacement omit restrictions of the rule
    #[arg(long, requires = "replace")]
    pub(super) force: bool,
}

impl Args {
    /// Returns `None` without `--issuer`.
    pub(super) fn request(&self, terms: &Terms) -> Result<Option<TrustRuleRequest>, Failure> {
        let (Some(issuer), Some(audience), Some(subject)) =
            (&self.issuer, &self.audience, &self.subject)
        else {
            return Ok(None);
        };
        let mut claims = BTreeMap::new();
        for claim in &self.claim {
            let pair = claim.split_once('=');
            let Some((name, pattern)) = pair.filter(|(name, _)| !claims.contains_key(*name)) else {
                return Err(Failure::usage(format!("invalid --claim {claim}"))
                    .hint("give each claim once, as in --claim ref=refs/heads/main"));
            };
            claims.insert(name.to_owned(), pattern.to_owned());
        }
        let read = |flag, path: Option<&PathBuf>| path.map(|it| file::read(flag, it)).transpose();
        Ok(Some(TrustRuleRequest {
            trust_rule: TrustRule {
                issuer: issuer.clone(),
                audience: audience.clone(),
                subject: subject.clone(),
                claims,
                ca: read("--issuer-ca", self.issuer_ca.as_ref())?,
                jwks: read("--jwks", self.jwks.as_ref())?,
            },
            name: terms.name.clone(),
            expires: terms.expires.clone(),
            prefix: terms.prefix.clone(),
            permissions: terms.permissions(),
            replaces: self.replace.clone(),
        }))
    }
}

/// Fails if the request would widen the rule that it replaces, because a flag is missing.
pub(super) fn check_not_wider(
    new: &TrustRuleRequest,
    licence: &LicenceInfo,
) -> Result<(), Failure> {
    let mut keys = licence.keys.iter().flatten();
    let Some(old) = keys.find(|key| Some(&key.id) == new.replaces.as_ref()) else {
        return Ok(());
    };
    let lacks = |name: &&str| !old.permissions.iter().any(|it| it == name);
    let is_restricted = DEFAULT_PERMISSIONS.iter().any(lacks);
    let old_keys = old
        .trust_rule
        .as_ref()
        .filter(|_| new.trust_rule.jwks.is_none() && new.trust_rule.ca.is_none());
    let flags = [
        (old.prefix.is_some() && new.prefix.is_none()).then_some("--prefix"),
        (old.expires.is_some() && new.expires.is_none()).then_some("--expires"),
        (is_restricted && new.permissions.is_none()).then_some("--allow"),
        old_keys
            .is_some_and(|rule| rule.jwks.is_some())
            .then_some("--jwks"),
        old_keys
            .is_some_and(|rule| rule.ca.is_some())
            .then_some("--issuer-ca"),
    ];
    let mut omitted: Vec<_> = flags.into_iter().flatten().map(str::to_owned).collect();
    let claims = old.trust_rule.iter().flat_map(|rule| rule.claims.keys());
    let claims = claims.filter(|name| !new.trust_rule.claims.contains_key(*name));
    omitted.extend(claims.map(|name| format!("--claim {name}")));
    if omitted.is_empty() {
        return Ok(());
    }
    let omitted = omitted.join(", ");
    let fault = format!(
        "the replacement omits restrictions of {}: {omitted}",
        old.id
    );
    Err(Failure::usage(fault).hint(
        "nothing was changed; repeat the restrictions that `evermind keys list` shows, or pass --force to remove them",
    ))
}

pub(super) fn warn(created: &NewTrustRule) {
    if let Some(warning) = &created.warning {
        say!("warning: {}: {warning}", created.id);
    }
}

pub(super) fn failure(error: Error) -> Failure {
    let hint = match (&error, error.code()) {
        (Error::MaybeCreated { .. }, _) => {
            "run the command again: an equal rule is never created twice"
        }
        (_, Some(Code::NotFound)) => return licences::failure(error),
        (_, Some(Code::ApiKeyNotFound)) => {
            "`evermind licences show` lists the trust rules of a licence; --licence selects another"
        }
        (_, Some(Code::ClusterConflict)) => {
            "`evermind licences show` lists the trust rules of a licence, and `evermind cluster` shows the cluster version"
        }
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}
