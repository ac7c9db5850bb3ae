//! Nodes with the file of `evermind init`.

use clap::{Args as _, FromArgMatches as _};

use super::*;

fn config(flags: &str) -> Result<ServeConfig, Failure> {
    let command = Settings::augment_args(clap::Command::new("serve").no_binary_name(true));
    let matches = command.get_matches_from(flags.split_whitespace());
    let ca = tls::new_authority("test").unwrap();
    ServeConfig::new(Settings {
        data_dir: Some("/tmp/x".into()),
        cluster_secret: Some("sixteen bytes ok".into()),
        ca_cert: Some(ca.certificate),
        ca_key: Some(ca.key),
        ..Settings::from_arg_matches(&matches).unwrap()
    })
}

#[test]
fn a_node_listens_everywhere_unless_it_advertises_loopback() {
    for (flags, advertised, listen) in [
        ("--seeds a,b", None, "0.0.0.0"),
        ("--seeds a,b:1 --name b", Some("b:1"), "0.0.0.0"),
        (
            "--seeds all --name b --advertise-peer c",
            Some("c:7610"),
            "0.0.0.0",
        ),
        ("--seeds localhost", Some("localhost:7610"), "127.0.0.1"),
        (
            "--seeds 127.0.0.2:1 --name 127.0.0.4",
            Some("127.0.0.4:1"),
            "127.0.0.4",
        ),
        (
            "--seeds 127.0.0.2,127.0.0.3 --peer-listen 127.0.0.3:7610",
            Some("127.0.0.3:7610"),
            "127.0.0.3",
        ),
    ] {
        let config = config(flags).unwrap();
        assert_eq!(
            config.place.advertise_peer.as_deref(),
            advertised,
            "{flags}"
        );
        assert_eq!(
            config.listen.to_string(),
            format!("{listen}:7600"),
            "{flags}"
        );
    }
}

#[test]
fn certificate_files_override_the_ca_key() {
    let source = |flags| config(flags).unwrap().tls.unwrap();
    assert!(matches!(source("--seeds a"), tls::Source::SelfIssued(_)));
    let files = source("--seeds a --tls-cert a --tls-key b --tls-ca c");
    assert!(matches!(files, tls::Source::Files(_)));
}

#[test]
fn wrong_settings_are_named_and_no_secret_is_printed() {
    for (flags, expected) in [
        ("", "--seeds is required"),
        ("--seeds a --name a:1", "--name must be"),
        ("--seeds a --advertise-peer https://a", "--advertise-peer"),
        ("--seeds a --admin-token-hash SECRET", "--admin-token-hash"),
    ] {
        let failure = config(flags).err().unwrap();
        assert!(failure.message.contains(expected), "{failure:?}");
        assert!(!format!("{failure:?}").contains("SECRET"), "{failure:?}");
    }
    assert!(rejected(|s| s.ca_key = Some("x".into())).contains("set together"));
}
