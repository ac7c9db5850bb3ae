use serde_json::json;

use super::*;
use crate::admin::keys::apply::diff::Diff;
use crate::admin::keys::apply::file::parse;

/// 2030-01-01.
const NOW: Date = Date(1_893_456_000_000);

fn licence(name: &str, more: &str) -> String {
    format!("[[licences]]\nname = '{name}'\n{more}\n")
}

fn rule(audience: &str, subject: &str, more: &str) -> String {
    let conditions = format!("audience = '{audience}'\nsubject = '{subject}'");
    format!("[[licences.rules]]\nissuer = 'https://ci'\n{conditions}\n{more}\n")
}

/// Returns the cluster that a file describes. Each licence also has an API key with a secret.
fn cluster(text: &str) -> Vec<LicenceInfo> {
    let mut ids = 1..;
    let file = parse(text, "old").unwrap();
    let licences = file.iter().zip(1..).map(|(licence, number)| {
        let rules = licence.rules.iter().zip(&mut ids).map(|(rule, id)| {
            json!({
                "id": format!("key_{id}"), "name": rule.name, "prefix": rule.prefix,
                "expires": rule.expires, "permissions": rule.allow, "trustRule": rule.trust_rule(),
            })
        });
        let keys: Vec<_> = rules.chain([json!({ "id": "key_0" })]).collect();
        json!({
            "id": format!("lic_{number}"), "name": licence.name, "identity": "t", "used": 0,
            "status": "active", "builtIn": licence.name == BUILT_IN, "limit": licence.quota,
            "period": "month", "expires": licence.expires, "apiKeys": keys.len(), "keys": keys,
        })
    });
    serde_json::from_value(licences.collect()).unwrap()
}

/// Returns the heading of each change, the gaps and the danger; or else the error message.
fn outcome(cluster: &[LicenceInfo], text: &str) -> Vec<String> {
    let planned = parse(text, "new").and_then(|file| {
        let changes = plan(&file, cluster, NOW)?;
        let diffs = changes.iter().map(|change| Diff::of(change).to_string());
        let headings = diffs.map(|diff| diff.lines().next().unwrap().replace('"', ""));
        let gaps = gaps(&changes, NOW).into_iter();
        let lines = headings.chain(gaps.map(|(id, _)| format!("gap {id}")));
        Ok(lines
            .chain(risky_changes(&file, cluster, &changes))
            .collect())
    });
    planned.unwrap_or_else(|failure| vec![format!("error: {}", failure.message)])
}

#[track_caller]
fn assert_plan(old: &[&str], new: &[&str], expected: &[&str]) {
    assert_eq!(outcome(&cluster(&old.concat()), &new.concat()), expected);
}

#[test]
fn another_spelling_is_no_change() {
    let old = rule("x", "s", "expires = '2031-01-01'");
    let more = "expires = 2031-01-01T01:00:00+01:00\nallow = ['read', 'acquire']";
    let new = licence("a", "tenant = 't'\nperiod = 'month'") + &rule("x", "s", more);
    assert_plan(&[&licence("a", ""), &old], &[&new], &[]);
}

#[test]
fn a_changed_rule_is_replaced() {
    let a = licence("a", "");
    let old = rule("x", "s", "name = 'n'");
    for (new, heading) in [
        (
            rule("x", "s", "name = 'm'"),
            "~ rule m of licence a (key_1)",
        ),
        (
            rule("x", "s", "claims = { ref = 'main' }"),
            "~ rule of licence a (key_1)",
        ),
        (
            rule("y", "t", "name = 'n'"),
            "~ rule n of licence a (key_1)",
        ),
    ] {
        assert_plan(&[&a, &old], &[&a, &new], &[heading]);
    }
}

#[test]
fn an_unrelated_rule_is_no_replacement() {
    let a = licence("a", "");
    let [old, new] = ["repo:vendor/*", "repo:partner/*"].map(|subject| rule("x", subject, ""));
    let expected = ["- rule of licence a (key_1)", "+ rule of licence a"];
    assert_plan(&[&a, &old], &[&a, &new], &expected);
}

#[test]
fn a_rule_stays_until_the_rules_that_take_its_tokens_exist() {
    let a = licence("a", "");
    let all = rule("x", "repo:acme/*", "name = 'n'");
    let svc = rule("x", "repo:acme/svc-*", "name = 'n'");
    let web = rule("x", "repo:acme/web-*", "name = 'm'");
    let split = [
        "+ rule n of licence a",
        "+ rule m of licence a",
        "- rule n of licence a (key_1)",
    ];
    assert_plan(&[&a, &all], &[&a, &svc, &web], &split);
    let merge = [
        "~ rule n of licence a (key_1)",
        "- rule m of licence a (key_2)",
    ];
    assert_plan(&[&a, &svc, &web], &[&a, &all], &merge);
}

#[test]
fn a_conflicting_rule_is_deleted_first_and_leaves_a_gap() {
    let a = licence("a", "");
    let both = |more| rule("x", "o/a*", more) + &rule("x", "o/ab*", more);
    let expected = [
        "- rule of licence a (key_2)",
        "~ rule of licence a (key_1)",
        "+ rule of licence a",
        "gap key_2",
    ];
    assert_plan(&[&a, &both("")], &[&a, &both("prefix = 'p'")], &expected);

    let split = rule("x", "o/a", "prefix = 'p'") + &rule("x", "o/b", "name = 'alike'");
    let expected = [
        "+ rule alike of licence a",
        "- rule of licence a (key_1)",
        "+ rule of licence a",
        "gap key_1",
    ];
    assert_plan(&[&a, &rule("x", "o/*", "")], &[&a, &split], &expected);
    let expired = rule("x", "o/*", "expires = 2029-01-01");
    assert_plan(&[&a, &expired], &[&a, &split], &expected[..3]);
}

#[test]
fn a_rule_waits_for_the_replacement_that_ends_its_conflict() {
    let a = licence("a", "");
    let old = rule("x", "o/a", "") + &rule("x", "o/*", "");
    let new = rule("x", "o/a", "prefix = 'p'") + &rule("x", "o/b", "");
    let expected = ["~ rule of licence a (key_2)", "~ rule of licence a (key_1)"];
    assert_plan(&[&a, &old], &[&a, &new], &expected);
}

#[test]
fn an_expired_duplicate_is_deleted_and_the_valid_rule_stays() {
    let a = licence("a", "");
    let valid = rule("x", "s", "");
    let expired = rule("x", "t", "expires = 2029-01-01");
    let mut cluster = cluster(&format!("{a}{expired}{valid}"));
    let keys = cluster[0].keys.as_mut().unwrap();
    keys[0].trust_rule.as_mut().unwrap().subject = "s".into();
    assert_eq!(
        outcome(&cluster, &(a + &valid)),
        ["- rule of licence a (key_1)"]
    );
}

#[test]
fn rules_may_overlap_only_if_they_treat_tokens_alike() {
    let main = licence("a", "") + &rule("x", "repo:acme/*:main", "claims = { env = 'prod' }");
    for (audience, subject, more, is_valid) in [
        ("x", "repo:acme/app:*", "", true),
        ("x", "repo:acme/app:*", "prefix = 'p'", false),
        ("x", "repo:acme/app:*", "allow = ['read']", false),
        ("x", "repo:acme/app:*", "expires = 2031-01-01", true),
        ("y", "repo:acme/app:*", "prefix = 'p'", true),
        ("x", "repo:acme/*:tag:v*", "prefix = 'p'", true),
        (
            "x",
            "repo:acme/*",
            "prefix = 'p'\nclaims.env = 'test'",
            true,
        ),
        (
            "x",
            "repo:acme/*",
            "prefix = 'p'\nclaims.ref = 'test'",
            false,
        ),
    ] {
        let text = main.clone() + &rule(audience, subject, more);
        let outcome = outcome(&cluster(&main), &text).concat();
        let expected = if is_valid { "+ rule" } else { "also match" };
        assert!(outcome.contains(expected), "{text}{outcome}");
    }
}

#[test]
fn a_rule_keeps_its_tokens_when_another_rule_takes_its_name() {
    let a = licence("a", "");
    let new = rule("x", "t", "name = 'n'") + &rule("x", "s", "name = 'm'");
    let expected = ["~ rule m of licence a (key_1)", "+ rule n of licence a"];
    assert_plan(&[&a, &rule("x", "s", "name = 'n'")], &[&a, &new], &expected);
}

#[test]
fn two_licences_swap_their_audiences() {
    let [a, b] = ["a", "b"].map(|name| licence(name, ""));
    let [x, y] = ["x", "y"].map(|audience| rule(audience, "s", "name = 'n'"));
    let expected = [
        "- rule n of licence a (key_1)",
        "- rule n of licence b (key_2)",
        "+ rule n of licence a",
        "+ rule n of licence b",
        "gap key_1",
        "gap key_2",
    ];
    assert_plan(&[&a, &x, &b, &y], &[&a, &y, &b, &x], &expected);
}

#[test]
fn tokens_do_not_change_their_tenant_unnoticed() {
    let a = licence("a", "");
    let x = rule("x", "s", "");
    for (tenant, is_moved) in [("tenant = 't'", false), ("tenant = 'u'", true)] {
        let new = format!("{a}{}{x}", licence("b", tenant));
        let outcome = outcome(&cluster(&format!("{a}{x}")), &new).concat();
        assert_eq!(outcome.contains("another tenant"), is_moved, "{outcome}");
    }
}

#[test]
fn a_revocation_is_last_and_spares_the_built_in_licence() {
    let [built_in, a, b] = [BUILT_IN, "a", "b"].map(|name| licence(name, "tenant = 't'"));
    let x = rule("x", "s", "");
    let expected = [
        "+ licence b",
        "- rule of licence built-in (key_1)",
        "+ rule of licence b",
        "- licence a (lic_2)",
        "gap key_1",
        "revoke lic_2 (a) permanently, with all API keys",
    ];
    assert_plan(&[&built_in, &x, &a], &[&b, &x], &expected);
    let expected = ["- rule of licence a (key_1)", "delete every trust rule"];
    assert_plan(&[&a, &x], &[&a], &expected);
}

#[test]
fn a_revoked_licence_gives_up_its_name_and_its_rules() {
    let text = licence("a", "tenant = 't'") + &rule("x", "s", "");
    let mut cluster = cluster(&text);
    cluster[0].status = LicenceStatus::Revoked;
    let expected = [
        "+ licence a",
        "- rule of licence a (key_1)",
        "+ rule of licence a",
        "create the revoked licence lic_1 (a) again",
    ];
    assert_eq!(outcome(&cluster, &text), expected);
}

#[test]
fn a_name_must_select_one_licence() {
    let mut cluster = cluster(&[BUILT_IN, "a", "b"].map(|name| licence(name, "")).concat());
    for licence in &mut cluster {
        licence.name = "a".into();
    }
    let expected = "error: lic_2 and lic_3 are both named \"a\"";
    assert_eq!(outcome(&cluster, &licence("a", "")), [expected]);
    assert!(outcome(&cluster[..1], &licence(BUILT_IN, "")).is_empty());
}

#[test]
fn only_an_unchanged_entry_may_have_expired() {
    let past = "expires = 2029-01-01";
    let [expired, active] = [past, ""].map(|more| licence("a", more));
    let [x, y] = [rule("x", "s", past), rule("y", "s", "")];
    let limited = format!("{expired}quota = 5\n");
    assert_plan(&[&expired, &x], &[&limited, &x], &["~ licence a (lic_1)"]);
    let renewal = ["~ licence a (lic_1)", "+ rule of licence a"];
    assert_plan(&[&expired], &[&active, &y], &renewal);
    let refusal = ["error: licence \"a\": a new or changed entry expired at 2029-01-01T00:00:00Z"];
    assert_plan(&[&active], &[&expired], &refusal);
    assert_plan(&[&active], &[&active, &x], &refusal);
    assert_plan(&[&expired], &[&expired, &y], &refusal);
}

#[test]
fn a_faulty_file_has_no_plan() {
    let [a, b] = ["a", "b"].map(|name| licence(name, ""));
    let with_rule = |more: &str| format!("{a}{}", rule("x", "s", more));
    let cluster = cluster(&a);
    for (text, fault) in [
        ("# nothing".to_owned(), "no [[licences]]"),
        (with_rule("prefx = 'p'"), "line 8: unknown field `prefx`"),
        (with_rule("expires = 'soon'"), "line 8: expected a date"),
        (with_rule("allow = ['write']"), "rule 1: allow"),
        (with_rule("prefix = ''"), "rule 1: prefix"),
        (with_rule("jwks = '{}'"), "jwks"),
        (
            with_rule("") + &rule("x", "repo:acme*", ""),
            "inside a name",
        ),
        (
            with_rule("") + &rule("x", "s", "prefix = 'p'"),
            "same tokens",
        ),
        (
            with_rule("name = 'n'") + &rule("y", "s", "name = 'n'"),
            "same name",
        ),
        (
            with_rule("") + &b + &rule("x", "t", ""),
            "belong to the licence \"a\"",
        ),
        (a.repeat(2), "same name"),
        (format!("{a}{b}"), "\"b\": a new licence needs a tenant"),
        (licence("b", "tenant = 'T'"), "only in case from \"t\""),
        (licence("b", "tenant = 'Default'"), "only in case"),
        (licence("b", "period = 'week'"), "month or none"),
        (licence("a", "period = 'none'"), "cannot change"),
        (licence("a", "tenant = 'u'"), "cannot change"),
        (licence(BUILT_IN, ""), "no active built-in licence"),
    ] {
        let outcome = outcome(&cluster, &text).concat();
        assert!(
            outcome.starts_with("error: ") && outcome.contains(fault),
            "{text}{outcome}"
        );
    }
}
