//! Tests of running terminals: instructions, delivery, restarts and the control socket.

use crate::banks::{Banks, NAMES};
use kanjo_terminal::control::{Request, Response, send_request};
use kanjo_terminal::service::start;
use kanjo_types::Hash;
use std::io::{ErrorKind, Read as _};
use std::os::unix::net::UnixStream;

#[tokio::test(flavor = "multi_thread")]
async fn banks_sign_what_they_owe_and_see_their_own_only() {
    let banks = Banks::new();
    let running = [banks.run("Asa").await, banks.run("Botan").await, banks.run("Cha").await];
    assert_eq!(banks.owe("Asa", "Botan", 500, "rent"), Response::Done(1));
    assert_eq!(banks.owe("Botan", "chaajpjtXXX", 300, "tea"), Response::Done(1));
    assert_eq!(banks.owe("Cha", "Asa", 100, "cups"), Response::Done(1));
    for name in NAMES {
        banks.wait_until_signed(name).await;
    }
    assert_eq!(NAMES.map(|name| banks.status(name).0), [-400, 200, 200]);
    let references = |name| -> Vec<String> {
        let mut all: Vec<String> = banks.list(name).into_iter().map(|one| one.reference).collect();
        all.sort_unstable();
        all
    };
    assert_eq!(references("Asa"), ["cups", "rent"]);
    assert_eq!(references("Botan"), ["rent", "tea"]);
    // Duplicate or invalid instructions change nothing.
    for (to, amount, reference, why) in [
        ("Botan", 500, "rent", "was already used for this bank"),
        ("Dango", 1, "x", "there is no bank 'Dango'; the banks are Asa, Botan, Cha"),
        ("Asa", 1, "x", "can't owe itself"),
        ("Cha", 0, "x", "the amount of an obligation must be at least 1"),
        ("Cha", 1, " ", "it has no reference"),
    ] {
        match banks.owe("Asa", to, amount, reference) {
            Response::Refused(message) => assert!(message.contains(why), "{message}"),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(banks.status("Asa").0, -400);
    drop(running);
}

#[tokio::test(flavor = "multi_thread")]
async fn instructions_survive_restarts_and_are_delivered_once() {
    let banks = Banks::new();
    let asa = banks.run("Asa").await;
    // The payee is offline, so the instructions are stored, signed and retried.
    for number in 0..5 {
        assert_eq!(banks.owe("Asa", "Botan", 10, &format!("nr {number}")), Response::Done(1));
    }
    banks.wait_for_error("Asa", "unreachable").await;
    asa.stop().await;
    let asa = banks.run("Asa").await;
    assert_eq!(banks.status("Asa").1.iter().map(|with| with.unaccepted).sum::<u128>(), 50);
    let botan = banks.run("Botan").await;
    banks.wait_until_signed("Asa").await;
    banks.wait_until("Asa", |others| others.iter().all(|other| other.error.is_none())).await;
    assert_eq!(banks.status("Botan").0, 50);
    assert!(start(&banks.path("Botan"), Some("127.0.0.1:0"), None).await.is_err(), "one at a time");
    botan.stop().await;
    let botan = banks.run("Botan").await;
    assert_eq!((banks.status("Asa").0, banks.status("Botan").0), (-50, 50));
    assert!(banks.list("Botan").iter().all(|one| one.signed && one.amount == 10));
    drop((asa, botan));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_control_connections_do_not_block_commands() {
    let banks = Banks::new();
    let running = banks.run("Asa").await;
    let silent = [(); 3].map(|()| UnixStream::connect(banks.path("Asa").join("control")).unwrap());
    assert_eq!(banks.status("Asa").0, 0);
    // They are still open, so the command did not wait for them to time out.
    for mut stream in &silent {
        stream.set_nonblocking(true).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
    drop((silent, running));
}

/// The file may have changed since the terminal started, for example its decimal places.
#[tokio::test(flavor = "multi_thread")]
async fn commands_made_with_another_arrangement_are_refused() {
    let banks = Banks::new();
    let running = banks.run("Asa").await;
    match send_request(&banks.path("Asa"), &Hash::ZERO, &Request::List)
        .expect("the terminal is running")
    {
        Response::Refused(why) => assert!(why.contains("a different arrangement"), "{why}"),
        other => panic!("{other:?}"),
    }
    drop(running);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_journal_failure_reports_an_unknown_outcome() {
    let banks = Banks::new();
    let running = banks.run("Asa").await;
    std::fs::remove_dir_all(banks.path("Asa").join("journal")).expect("removed");
    assert!(matches!(banks.owe("Asa", "Botan", 1, "first"), Response::OutcomeUnknown(_)));
    assert!(matches!(banks.owe("Asa", "Botan", 1, "second"), Response::Refused(_)));
    assert!(matches!(banks.request("Asa", &Request::List), Response::Refused(_)));
    let status = banks.request("Asa", &Request::Status);
    assert!(matches!(status, Response::Status { fatal_error: Some(_), .. }), "{status:?}");
    drop(running);
}
