use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use super::*;
use crate::consul::kv::Consistency;
use crate::consul::tests::scripted::{Behavior, Server, access, answer};

const GENEROUS: Duration = Duration::from_secs(10);

/// Returns a server that denies everything, and a client whose token is `first` and comes from a
/// file.
fn denied(file: &Path) -> (Server, Client) {
    let server = Server::start(Behavior::KeepAlive(answer(403, "ACL not found")));
    let mut access = access(&[server.url()]);
    access.token = Some(SecretString::from("first"));
    access.token_file = Some(file.to_owned());
    (server, Client::new(&access).unwrap())
}

/// Sends one read, which is denied. The token file is read only after that denial.
async fn send_read(client: &Client) {
    tokio::select! {
        biased;
        () = follow_after_denial(client) => {}
        answer = client.read("k", Consistency::Default, GENEROUS) => assert!(answer.is_err()),
    }
}

/// Follows the token file once a denied request has asked for a reload. The clock stands still
/// during that reload, so that the request waits for it however slow the machine is.
async fn follow_after_denial(client: &Client) {
    let reloads = client.token_reloads();
    reloads.wanted.notified().await;
    let mut done = reloads.done.subscribe();
    let mut following = pin!(follow(client.clone()));
    tokio::time::pause();
    tokio::select! {
        biased;
        () = &mut following => {}
        _ = done.changed() => {}
    }
    tokio::time::resume();
    following.await;
}

#[tokio::test]
async fn denied_request_is_retried_once_with_reloaded_token() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, "second\n").unwrap();
    let (server, client) = denied(&file);
    send_read(&client).await;
    assert_eq!(server.requests(), 2);
    let head = server.last_head();
    assert!(head.contains("x-consul-token: second\r\n"), "{head}");

    send_read(&client).await;
    assert_eq!(server.requests(), 3, "there is no other token to try");
}

#[tokio::test]
async fn unusable_token_file_keeps_current_token() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    let (server, client) = denied(&file);
    for content in [None, Some(""), Some("one\ntwo\n"), Some("first\n")] {
        if let Some(content) = content {
            std::fs::write(&file, content).unwrap();
        }
        let before = server.requests();
        send_read(&client).await;
        assert_eq!(server.requests(), before + 1, "{content:?}");
        let head = server.last_head();
        assert!(head.contains("x-consul-token: first\r\n"), "{head}");
    }
}

#[tokio::test]
async fn truncated_token_does_not_replace_complete_token() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    let (server, client) = denied(&file);
    let whole = "0a1b2c3d-0000-4000-8000-00000000000a";
    for content in [whole, "9f8e7d6c-00"] {
        std::fs::write(&file, content).unwrap();
        send_read(&client).await;
        assert!(server.last_head().contains(whole), "{content}");
    }
}

#[test]
fn token_file_is_reread_only_if_metadata_changed() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, "first").unwrap();
    let (stamp, _) = read(&file, None).unwrap().unwrap();
    assert!(read(&file, Some(stamp.clone())).unwrap().is_none());
    // Replace the file by an atomic rename, as a careful writer would.
    let sibling = directory.path().join("new");
    std::fs::write(&sibling, "other").unwrap();
    std::fs::rename(&sibling, &file).unwrap();
    let (_, token) = read(&file, Some(stamp)).unwrap().unwrap();
    assert_eq!(token.expose_secret(), "other");
}
