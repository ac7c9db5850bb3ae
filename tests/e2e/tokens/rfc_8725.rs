//! The threats (section 2) and the practices (section 3) of RFC 8725, "JSON Web Token Best Current
//! Practices". A case's name starts with its sections.
//!
//! Each refused token differs from an accepted one only by its attack, and the response must name
//! the check that failed.

mod claims;
mod cryptography;

use std::collections::BTreeSet;

use super::team::SECRETS;
use super::{cases, run_cases};
use crate::harness::TestCluster;
use crate::harness::process::evermind;

#[test]
fn every_attack_is_refused_and_no_token_is_logged() {
    // A node verifies tokens alone, so one is enough.
    let cluster = TestCluster::prepare_with(&["--log-level", "trace"]);
    let seed = cluster.peer_address(1).to_string();
    cluster.node(1).start_with("--seeds", &seed);
    cluster.bootstrap_as(evermind(), &[1]);
    cluster.await_ready();
    let cases = cases![
        cryptography::s2_1_s3_2_alg_none,
        cryptography::s2_1_s3_1_the_public_key_as_an_hmac_secret,
        cryptography::s2_1_s3_3_a_changed_token,
        cryptography::s2_2_s3_5_a_symmetric_key,
        cryptography::s2_3_s3_3_an_encrypted_or_nested_token,
        cryptography::s2_4_s3_6_compression,
        cryptography::s2_5_s3_4_invalid_curve_points_and_signatures,
        cryptography::s3_1_a_key_has_one_algorithm_and_use,
        cryptography::s3_2_every_accepted_algorithm,
        cryptography::s3_5_a_short_rsa_key,
        claims::s2_6_s3_7_other_encodings_than_utf_8,
        claims::s2_6_duplicate_members,
        claims::s2_7_s3_9_another_audience,
        claims::s2_7_s3_8_the_key_of_another_trusted_issuer,
        claims::s3_8_another_subject,
        claims::s2_8_s3_11_another_type,
        claims::s2_8_s3_12_another_kind_of_token,
        claims::s2_9_s3_10_injection_through_kid,
        claims::s2_9_s3_10_keys_and_urls_in_the_token,
        claims::s3_3_critical_extensions,
        claims::s3_12_the_period_of_validity,
    ];
    run_cases(&cluster, cases);

    let log = cluster.node(1).log_text();
    assert!(log.contains("/lock/acquire"), "no access log");
    let secrets = SECRETS.lock().clone();
    assert!(secrets.len() > 100, "{}", secrets.len());
    // Only a word that is as long as a secret can contain one.
    let words = log.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
    let words: BTreeSet<_> = words.filter(|word| word.len() > 40).collect();
    for secret in secrets.iter().filter(|secret| secret.len() > 40) {
        let leak = words.iter().find(|word| word.contains(secret));
        assert_eq!(leak, None, "the log has a part of a token");
    }
}
