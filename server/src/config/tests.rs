mod redis;
mod seeds;

use super::*;

fn settings() -> Settings {
    Settings {
        data_dir: Some("/tmp/x".into()),
        seeds: Some(vec!["127.0.0.1".parse().unwrap()]),
        ..Settings::default()
    }
}

fn rejected(change: impl FnOnce(&mut Settings)) -> String {
    let mut settings = settings();
    change(&mut settings);
    let failure = ServeConfig::new(settings)
        .err()
        .expect("the settings are invalid");
    assert_eq!(failure.code, evermind_process::exit::USAGE);
    assert!(failure.hint.is_some(), "no hint: {}", failure.message);
    failure.message
}

#[test]
fn monitored_prefixes_are_bounded_and_count_once() {
    let prefixes = |count: usize| {
        let numbers = (0..count).chain(0..count);
        Some(numbers.map(|n| format!("a:{n}").parse().unwrap()).collect())
    };
    assert_eq!(job_prefixes(prefixes(100)).unwrap().len(), 100);
    let message = rejected(|settings| settings.monitor_jobs = prefixes(101));
    assert!(message.contains("more than 100"), "{message}");
}

#[test]
fn the_defaults_listen_on_loopback() {
    let config = ServeConfig::new(settings()).unwrap();
    assert_eq!(
        [config.listen, config.peer_listen].map(|address| address.to_string()),
        ["127.0.0.1:7600", "127.0.0.1:7610"]
    );
    assert_eq!(config.global_prefix, "Evermind");
    assert!(config.cluster_secret.is_none() && config.tls.is_none());
}

#[test]
fn a_missing_setting_is_reported_by_name() {
    assert!(rejected(|s| s.data_dir = None).contains("--data-dir"));
    assert!(rejected(|s| s.seeds = None).contains("--seeds"));
}

#[test]
fn the_default_is_a_thread_for_every_second_core() {
    let cores = std::thread::available_parallelism().unwrap().get();
    let config = ServeConfig::new(settings()).unwrap();
    assert_eq!(config.worker_threads, (cores / 2).max(1));
    let custom = Settings {
        worker_threads: Some(1024),
        ..settings()
    };
    assert_eq!(ServeConfig::new(custom).unwrap().worker_threads, 1024);
    assert!(rejected(|s| s.max_connections = Some(127)).contains("--max-connections"));
    assert!(rejected(|s| s.worker_threads = Some(0)).contains("--worker-threads"));
    assert!(rejected(|s| s.worker_threads = Some(1025)).contains("--worker-threads"));
}

#[test]
fn other_machines_can_connect_only_with_a_secret_and_with_tls() {
    for flag in ["--listen", "--peer-listen"] {
        let message = rejected(|s| {
            let field = if flag == "--listen" {
                &mut s.listen
            } else {
                &mut s.peer_listen
            };
            *field = Some("0.0.0.0:7600".into());
        });
        assert!(
            message.starts_with(&format!("{flag} 0.0.0.0:7600")),
            "{message}"
        );
    }
    let mut settings = settings();
    settings.listen = Some("0.0.0.0:7600".into());
    settings.cluster_secret = Some("sixteen bytes ok".into());
    let failure = ServeConfig::new(settings.clone()).err().unwrap();
    assert!(failure.message.contains("TLS"), "{}", failure.message);
    assert!(failure.hint.unwrap().contains("--insecure-http"));
    settings.insecure_http = Some(true);
    assert!(ServeConfig::new(settings.clone()).is_ok());
    settings.insecure_http = None;
    settings.tls_cert = Some("a".into());
    settings.tls_key = Some("b".into());
    let failure = ServeConfig::new(settings.clone()).err().unwrap();
    assert!(failure.message.contains("must be set together"));
    settings.tls_ca = Some("c".into());
    assert!(ServeConfig::new(settings).is_ok());
}

#[test]
fn a_second_secret_is_accepted_while_the_first_is_replaced() {
    let with = |secret: &str| {
        let mut settings = settings();
        settings.cluster_secret = Some(secret.to_owned());
        ServeConfig::new(settings).is_ok()
    };
    assert!(with("the new secret ok\nthe old secret ok\n"));
    assert!(!with("the new secret ok\nshort\n"));
    assert!(!with(
        "the new secret ok\nthe old secret ok\nand even another one"
    ));
}

#[test]
fn short_secrets_are_rejected() {
    assert!(rejected(|s| s.cluster_secret = Some("fifteen bytes..".into())).contains("16 bytes"));
    for key in [
        "short",
        "with a blank in it",
        "sixteen chars ümlaut",
        &"x".repeat(257),
    ] {
        let message = rejected(|s| s.bootstrap_api_key = Some(key.into()));
        assert!(message.contains("--bootstrap-api-key"), "{message}");
    }
}

#[test]
fn a_mistyped_bootstrap_key_is_detected() {
    let key = evermind_api::Secret::new(evermind_api::SecretKind::ApiKey).unwrap();
    let mut settings = settings();
    settings.bootstrap_api_key = Some(key.text().into());
    assert!(ServeConfig::new(settings).is_ok());
    let mistyped = key.text()[..61].to_owned() + "8";
    let message = rejected(|s| s.bootstrap_api_key = Some(mistyped.clone()));
    assert!(
        message.contains("mistyped") && !message.contains(&mistyped),
        "{message}"
    );
}

#[test]
fn a_weak_admin_token_is_rejected_and_not_printed() {
    for weak in ["", "0123456789abcdef0123456789abcde", &"ab".repeat(32)] {
        let message = rejected(|s| s.admin_token = Some(weak.into()));
        assert!(message.starts_with("--admin-token: "), "{message}");
        assert!(weak.is_empty() || !message.contains(weak), "{message}");
    }
    let mut settings = settings();
    settings.admin_token = Some("0123456789abcdef".repeat(4));
    assert!(ServeConfig::new(settings).unwrap().admin_token.is_some());
}

#[test]
fn clients_can_connect_to_the_advertised_address() {
    let advertised = |listen: &str, url: Option<&str>| {
        let mut settings = settings();
        settings.advertise_http = url.map(str::to_owned);
        let config = ServeConfig::new(settings).unwrap();
        config.advertise_http(listen.parse().unwrap(), "n1:7610", |url| {
            let valid = url
                .starts_with("http://")
                .then(|| url.trim_end_matches('/').to_owned());
            valid.ok_or_else(|| "no scheme".to_owned())
        })
    };
    for (listen, url, expected) in [
        ("127.0.0.1:7600", None, "http://n1:7600"),
        ("[::1]:7600", None, "http://n1:7600"),
        ("0.0.0.0:7600", None, "http://n1:7600"),
        ("0.0.0.0:7600", Some("http://locks:80/"), "http://locks:80"),
    ] {
        assert_eq!(advertised(listen, url).unwrap(), expected);
    }
    assert!(advertised("0.0.0.0:7600", Some("locks")).is_err());
}

#[test]
fn white_space_is_not_part_of_the_key() {
    let key = "evk_0123456789abcdef";
    let mut with_file = settings();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("{key}\n")).unwrap();
    with_file.bootstrap_api_key_file = Some(file.path().into());
    let mut with_text = settings();
    with_text.bootstrap_api_key = Some(key.into());
    let key_of = |settings| ServeConfig::new(settings).unwrap().bootstrap_key;
    assert_eq!(key_of(with_file), key_of(with_text));
}

#[test]
fn a_region_is_a_short_label_that_a_header_can_carry() {
    for wrong in ["two words", "zürich", &"x".repeat(65)] {
        assert!(rejected(|s| s.region = Some(wrong.into())).contains("--region"));
    }
    let mut settings = settings();
    settings.region = Some("yyz".into());
    assert_eq!(ServeConfig::new(settings).unwrap().region, "yyz");
}

#[test]
fn the_leader_preference_ends_at_100() {
    assert!(rejected(|s| s.leader_preference = Some(101)).contains("--leader-preference"));
    let config = ServeConfig::new(settings()).unwrap();
    assert_eq!(config.leader_preference, 50);
}

#[test]
fn only_the_syntax_of_a_listen_address_is_a_usage_error() {
    for wrong in ["7600", ":7600", "n1", "n1:x", "n1:70000", "http://n1:7600"] {
        assert!(rejected(|s| s.listen = Some(wrong.into())).contains("--listen"));
    }
}
