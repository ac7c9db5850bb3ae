//! The trust rules of scripts.

use std::fmt::Write as _;

use evermind_lock::command::{CreateTrustRule, KeyId, LicenceId};
use evermind_lock::names::TrustText;
use evermind_lock::table::LockTable;
use evermind_lock::trust_rule::{KeySource, Pattern, TrustRule};

use crate::support::actions::key_terms;
use crate::support::line::Line;

/// `trust LICENCE HASH SUBJECT`, with the options of an API key and `issuer=`, `audience=`,
/// `claims=NAME,NAME,…`, `replaces=KEY`, and `ca=` or `jwks=`.
pub(crate) fn create(line: &Line<'_>) -> Result<CreateTrustRule, String> {
    let option = |name| line.options.get(name).copied();
    let text = |text| TrustText::new(text).unwrap();
    let pattern = |text: &str| Pattern::try_from(text.to_owned()).unwrap();
    let names = option("claims").into_iter().flat_map(|all| all.split(','));
    let rule = TrustRule {
        issuer: text(option("issuer").unwrap_or("ci")),
        audience: text(option("audience").unwrap_or("locks")),
        subject: pattern(line.word(3)?),
        claims: names.map(|name| (text(name), pattern("yes"))).collect(),
        keys: match option("jwks") {
            Some(jwks) => KeySource::Inline(jwks.to_owned()),
            None => KeySource::Discovery {
                ca: option("ca").map(str::to_owned),
            },
        },
    };
    Ok(CreateTrustRule {
        licence: LicenceId(line.number(1)?),
        hash: line.hash(2)?,
        terms: key_terms(line)?,
        rule,
        replaces: line.given("replaces")?.map(KeyId),
    })
}

pub(crate) fn rules_text(table: &LockTable) -> String {
    let mut text = format!("{} rules", table.trust_rules().len());
    for (key, rule) in table.trust_rules().iter() {
        let licence = table.api_key_by_id(*key).unwrap().licence;
        write!(
            text,
            "\nkey {} of licence {}: {} {} {}, {} claims, {:?}",
            key.0,
            licence.0,
            rule.issuer,
            rule.audience,
            rule.subject,
            rule.claims.len(),
            rule.keys
        )
        .unwrap();
    }
    text
}
