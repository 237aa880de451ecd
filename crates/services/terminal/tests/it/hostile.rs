//! Tests with a member bank that violates the protocol.

use crate::banks::Banks;
use bytes::Bytes;
use kanjo_netting::Party;
use kanjo_netting::bilateral::{Acceptance, AcceptedOffer};
use kanjo_netting::ring::protocol::{Invitation, Message, Payload};
use kanjo_terminal::config::secret;
use kanjo_terminal::control::Response;
use kanjo_terminal::recovery::PeerRequest;
use kanjo_terminal::rings::JoinPolicy;
use kanjo_transport::Rejection;
use kanjo_transport::mesh::Limits;
use kanjo_transport::{BoxFuture, Bus, BusError, Handler, Mesh, MeshConfig, Peer, Topic};
use kanjo_types::codec;
use std::sync::Arc;
use std::time::Duration;

/// A fake terminal that answers offers with an acceptance in another bank's name.
struct Botan;

impl Handler for Botan {
    fn call(
        &self,
        _: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        if topic == Topic::Ring {
            return Box::pin(async { Ok(Bytes::new()) });
        }
        let PeerRequest::Offer(offer) = codec::from_bytes(&body).expect("Asa is honest") else {
            return Box::pin(async { Ok(codec::to_bytes(&Vec::<AcceptedOffer>::new()).into()) });
        };
        let (payer, count) = (offer.tally.payer, offer.tally.count);
        let answer = Acceptance { payer, payee: Party(2), count, signature: [0; 64] };
        Box::pin(async move { Ok(Bytes::from(codec::to_bytes(&answer))) })
    }

    fn message(&self, _: u16, _: Topic, _: Bytes) {}
}

impl Botan {
    /// Starts the fake terminal with Botan's keys, connected to Asa's terminal.
    async fn run(banks: &Banks) -> Arc<Mesh> {
        let [asa, botan, _] = banks.all.banks.as_slice() else { panic!("three banks") };
        let peer = Peer { number: 0, key: asa.transport_key, address: asa.address.clone() };
        let config = MeshConfig {
            chain: banks.all.roster().id().0,
            me: 1,
            key: secret(&banks.path("Botan")).and_then(|secret| secret.link()).expect("its key"),
            listen: botan.address.clone(),
            peers: vec![peer],
            limits: Limits::default(),
        };
        Mesh::start(config, Arc::new(Self)).await.expect("listens")
    }
}

/// Sends `body` to Asa's terminal once it is connected, and returns the rejection.
async fn refused(botan: &Mesh, body: Vec<u8>) -> String {
    let body = Bytes::from(body);
    loop {
        match botan.call(0, Topic::Netting, body.clone(), Duration::from_secs(10)).await {
            Err(BusError::Refused(why)) => return why,
            Err(BusError::Unreachable { .. }) => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bank_that_breaks_the_rules_is_refused_and_named() {
    let banks = Banks::new();
    let asa = banks.run("Asa").await;
    let botan = Botan::run(&banks).await;
    let why = refused(&botan, vec![0; (512 << 10) + 1]).await;
    assert!(why.contains("at most 524288 bytes"), "{why}");
    let why = refused(&botan, vec![0; 100]).await;
    assert!(why.contains("not a canonical encoding"), "{why}");
    let with_cha = PeerRequest::History { pair: (Party(0), Party(2)), after: 0 };
    let why = refused(&botan, codec::to_bytes(&with_cha)).await;
    assert!(why.contains("only for its own obligations"), "{why}");
    assert_eq!(banks.owe("Asa", "Botan", 5, "rent"), Response::Done(1));
    banks.wait_for_error("Asa", "its acceptance does not match the offer").await;
    drop((asa, botan));
}

/// If a response is lost, the invitation is resent and the ring continues.
#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_invitation_is_idempotent() {
    let banks = Banks::new();
    let asa = banks.run("Asa").await;
    asa.service.join_rings(JoinPolicy::Masked);
    let botan = Botan::run(&banks).await;
    refused(&botan, vec![0; 100]).await;
    let invite = async |id, participants: &[u16]| {
        let participants = participants.iter().copied().map(Party).collect();
        let payload =
            Payload::Invitation(Invitation { participants, is_drawn: true, is_masked: true });
        let body = Bytes::from(codec::to_bytes(&Message { id, payload }));
        let answer = botan.call(0, Topic::Ring, body, Duration::from_secs(10)).await;
        String::from_utf8_lossy(&answer.expect("answered")).into_owned()
    };
    assert!(invite(1, &[0, 1]).await.contains("of all banks"));
    assert_eq!(invite(2, &[0, 1, 2]).await, "");
    assert_eq!(invite(2, &[0, 1, 2]).await, "");
    assert!(invite(3, &[0, 1, 2]).await.contains("is in another ring"));
    drop(asa);
}
