//! A client that prefers the nodes of its region.

use super::*;

#[tokio::test]
async fn a_client_goes_to_the_node_of_its_region() {
    let answers = || (0..1_000).map(|_| Step::Answer(200, RELEASED)).collect();
    let far = Node::in_region("far", answers()).await;
    let near = Node::in_region("near", answers()).await;
    let client = client(&[&far, &near]).in_region("near");
    let releases = |node: &Node| {
        let seen = node.seen();
        seen.iter()
            .filter(|seen| seen.line.starts_with("POST"))
            .count()
    };
    // The nodes are measured in the background.
    while releases(&near) == 0 {
        client.release("k", "u").await.unwrap();
        assert!(releases(&far) < 900, "it stays at the other node");
    }
    let before = releases(&far);
    client.release("k", "u").await.unwrap();
    assert_eq!(releases(&far), before);
}
