//! A node that cannot serve all tries refuses some without a run, and still serves the holders.

use super::sources::RENEW;
use crate::harness::TestCluster;
use crate::harness::redis::{Reply, assert_error, encode};

/// Compares long strings until it reaches its limit of CPU time.
const SLOW: &str = r"local s = '\0' for i = 1, 17 do s = s .. s end while s <= s do end";
/// Four such pipelines are all the tries that an API key may have in progress.
const PIPELINE_LEN: usize = 128;
/// A round is repeated if the holder's try has overtaken the flood.
const ROUNDS_MAX: usize = 10;

#[test]
fn slow_a_flood_of_tries_refuses_no_command_of_a_holder() {
    let cluster = &TestCluster::start_with_redis(&[]);
    let mut holder = cluster.redis(1);
    assert_eq!(holder.call("SET own me NX PX 600000"), Reply::ok());
    assert_eq!(holder.eval(RENEW, "own", "me"), Reply::Integer(1));
    let Reply::Text(sha1) = holder.try_call(&["SCRIPT", "LOAD", SLOW]).unwrap() else {
        panic!("the script is valid");
    };
    // The flood keeps its places for 3 s, and a try waits for 2 s.
    let flood = encode(&["EVALSHA", &sha1, "0"]).repeat(PIPELINE_LEN);
    let mut pollers = [(); 4].map(|()| cluster.redis(1));
    let refused = (0..ROUNDS_MAX).find_map(|round| {
        for poller in &mut pollers {
            poller.send(&flood).unwrap();
        }
        assert_eq!(holder.call("PING"), Reply::text("PONG"));
        let [tried, queued] = ["tried", "queued"].map(|name| format!("{name}-{round}"));
        let commands = [
            encode(&["PEXPIRE", "own", "600000"]),
            encode(&["SET", &tried, "me", "NX", "PX", "600000"]),
            encode(&["EVAL", RENEW, "1", "own", "me"]),
            encode(&["MULTI"]),
            encode(&["SET", &queued, "me", "NX", "PX", "600000"]),
            encode(&["EXEC"]),
        ];
        holder.send(&commands.concat()).unwrap();
        let [extended, acquired, renewed, _, _, executed] =
            commands.map(|_| holder.receive().unwrap());
        assert_eq!([extended, renewed], [Reply::Integer(1), Reply::Integer(1)]);
        assert_eq!(executed, Reply::Array(vec![Reply::ok()]));
        for poller in &mut pollers {
            (0..PIPELINE_LEN).for_each(|_| drop(poller.receive().unwrap()));
        }
        (acquired != Reply::ok()).then_some((tried, acquired))
    });
    let (tried, refusal) = refused.expect("the flood leaves no room for a try");
    assert_error(&refusal, "TRYAGAIN", "more tries than this node can serve");
    assert_eq!(holder.call(&format!("EXISTS {tried}")), Reply::Integer(0));
}
