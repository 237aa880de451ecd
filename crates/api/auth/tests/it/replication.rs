//! Credentials converge, and no old copy, revoked creator or removed member brings a right back.

use super::{Server, credential, edit, open};
use kanjo_auth::{AdminError, ApiKey, AuthDir, AuthError, Credential, Credentials, Cursor};
use kanjo_auth::{Denial, Fingerprint, Principal, Scope, Scopes};
use kanjo_types::{Hash, UserId};
use proptest::prelude::*;
use std::fs;

impl Server {
    fn client(&self, header: &str) -> Result<Principal, Denial> {
        self.status(&[("authorization", header)])
    }

    fn administrator(&self, name: &str) -> Principal {
        self.client(&self.add(name, &[Scope::Administer])).unwrap()
    }

    /// Creates a key as `creator`, and returns its `Authorization` header.
    fn create(&self, creator: &Principal, name: &str) -> Result<String, AdminError> {
        let key = ApiKey::generate().unwrap();
        self.gate.create_credential(creator, credential(name, &key, &[Scope::Administer]))?;
        Ok(format!("Bearer {}", key.expose()))
    }

    /// Pulls all changes of `other` after `cursor`, and returns the next cursor and the pages.
    fn pull(&self, other: &Self, mut cursor: Cursor) -> (Cursor, usize) {
        for pages in 1.. {
            let page = other.gate.credential_changes(cursor);
            self.gate.merge_credentials("peer", page.credentials).unwrap();
            cursor = page.cursor;
            if !page.has_more {
                return (cursor, pages);
            }
        }
        unreachable!()
    }

    fn restart(self) -> Self {
        self.gate.close();
        Self { gate: open(self.data.path(), "127.0.0.1:1").unwrap(), data: self.data }
    }
}

fn revoked(name: &str) -> Result<Principal, Denial> {
    Err(Denial::Inactive(name.to_owned(), "revoked"))
}

#[test]
fn an_old_file_revives_no_key_and_loses_none_also_across_a_restart() {
    let server = Server::start();
    let (admin, shop) = (server.administrator("admin"), server.add("shop", &[Scope::Submit]));
    let path = AuthDir::of(server.data.path()).credentials();
    let old = fs::read(&path).unwrap();
    let (till, desk) =
        (server.create(&admin, "till").unwrap(), server.add("desk", &[Scope::Submit]));
    server.gate.revoke_credential(&admin, "shop").unwrap();
    edit(server.data.path(), |file| assert!(file.revoke("desk", 1)));
    let server = server.restart();
    fs::write(&path, old).unwrap();
    let check = |server: &Server| {
        assert_eq!(
            (server.client(&shop), server.client(&desk)),
            (revoked("shop"), revoked("desk"))
        );
        assert!(server.client(&till).is_ok());
    };
    check(&server);
    let server = server.restart();
    check(&server);
    fs::remove_file(&path).unwrap();
    let server = server.restart();
    check(&server);
    assert_eq!(server.status(&[]), Err(Denial::NoCredential));
}

#[test]
fn a_revocation_reaches_keys_that_were_created_where_it_was_not_known_yet() {
    let (near, far) = (Server::start(), Server::start());
    let (owner, thief) = (near.administrator("owner"), near.administrator("thief"));
    let deputy = near.client(&near.create(&thief, "deputy").unwrap()).unwrap();
    let (cursor, _) = far.pull(&near, Cursor::default());
    assert_eq!(near.gate.revoke_credential(&owner, "thief").unwrap().1, ["deputy"]);
    assert!(matches!(near.create(&deputy, "late"), Err(AdminError::Revoked)));
    assert!(matches!(near.gate.revoke_credential(&thief, "owner"), Err(AdminError::Revoked)));

    let heir = far.create(&deputy, "heir").unwrap();
    near.pull(&far, Cursor::default());
    assert_eq!(near.client(&heir), revoked("heir"));
    let (cursor, _) = far.pull(&near, cursor);
    assert_eq!(far.client(&heir), revoked("heir"));
    assert!(near.gate.credential_changes(cursor).credentials.is_empty());
    let near = near.restart();
    assert_eq!(
        near.gate.credential_changes(cursor).credentials.len(),
        4,
        "a cursor of another run"
    );
}

#[test]
fn of_two_keys_that_got_one_name_at_once_only_the_older_is_confirmed() {
    let servers = [Server::start(), Server::start()];
    let created = [0, 1].map(|number| {
        let (server, key) = (&servers[number], ApiKey::generate().unwrap());
        let new = credential("shop", &key, &[Scope::Administer]);
        let creator = server.administrator(&format!("admin{number}"));
        let new = Credential { created_ms: number as u64, ..new };
        server.gate.create_credential(&creator, new).unwrap()
    });
    servers[0].pull(&servers[1], Cursor::default());
    servers[1].pull(&servers[0], Cursor::default());
    let confirmed = [0, 1].map(|it| servers[it].gate.confirm_credential(&created[it]).is_ok());
    assert_eq!(confirmed, [true, false]);
}

#[test]
fn a_revocation_that_spares_created_keys_can_be_widened_later() {
    let server = Server::start();
    let (owner, old) = (server.administrator("owner"), server.administrator("old"));
    let shop = server.create(&old, "shop").unwrap();
    edit(server.data.path(), |file| {
        let old = file.named("old").unwrap().clone();
        file.merge([Credential { revoked_ms: Some(1), keeps_created: true, ..old }]);
    });
    assert!(server.client(&shop).is_ok());
    assert_eq!(server.gate.revoke_credential(&owner, "old").unwrap().1, ["shop"]);
    assert_eq!(server.client(&shop), revoked("shop"));
}

#[test]
fn a_full_set_takes_revocations_but_no_keys_and_is_sent_in_pages() {
    let (server, other) = (Server::start(), Server::start());
    let (admin, shop) = (server.administrator("admin"), server.add("shop", &[Scope::Submit]));
    let large = |number: u16| {
        let members = (0..100).map(|it| format!("{it:1000}")).collect();
        let key = ApiKey::generate().unwrap();
        Credential { members, ..credential(&format!("k{number}"), &key, &[Scope::Submit]) }
    };
    server.gate.merge_credentials("peer", (0..5).map(large).collect()).unwrap();
    assert_eq!(other.pull(&server, Cursor::default()).1, 3);
    assert_eq!(other.gate.credentials_after("", 99).unwrap().len(), 7);

    server.gate.merge_credentials("peer", (5..170).map(large).collect()).unwrap();
    assert!(matches!(server.create(&admin, "more"), Err(AdminError::File(_))));
    let revocation = server.gate.credentials_after("sho", 1).unwrap()[0].revoked(1);
    let flood = (170..340).map(large).chain([revocation]).collect();
    let refused = server.gate.merge_credentials("peer", flood);
    assert!(matches!(refused, Err(AuthError::TooManyCredentials)), "{refused:?}");
    assert_eq!(server.client(&shop), revoked("shop"));
    assert_eq!(server.gate.credentials_after("", 999).unwrap().len(), 172);
}

#[test]
fn a_removed_members_key_reads_only_memberships_and_those_who_shared_it_get_their_own() {
    let (data, shared) = (tempfile::tempdir().unwrap(), ApiKey::generate().unwrap());
    let service = Credential::new("members", shared.fingerprint(), Scopes::service());
    edit(data.path(), |file| file.add(service).unwrap());
    shared.write(&AuthDir::of(data.path()).service_key()).unwrap();
    let server = Server { gate: open(data.path(), "127.0.0.1:1").unwrap(), data };
    let key_of = |name: &str| server.gate.member_key(name, &[name.as_bytes()[0]; 32]).unwrap();
    let header = |key: &ApiKey| format!("Bearer {}", key.expose());
    assert_eq!(key_of("a").1.name, "members");
    let ((b, own), a) = (key_of("b"), key_of("a").0);
    assert_eq!((own.name.as_str(), key_of("b").1), ("member-b@2", own.clone()));

    server.gate.revoke_members(&["b".to_owned()].into()).unwrap();
    assert!(server.client(&header(&a)).unwrap().has(Scope::Proxy));
    for (key, name) in [(&shared, "members"), (&b, "member-b@2")] {
        assert_eq!(server.client(&header(key)), revoked(name));
        let asked = server.send("GET /v1/proofs/memberships", &[("authorization", &header(key))]);
        assert!(Scope::ALL.iter().all(|scope| !asked.as_ref().unwrap().0.has(*scope)));
    }
    let shop = server.add("shop", &[Scope::ReadAll]);
    edit(server.data.path(), |file| assert!(file.revoke("shop", 1)));
    assert!(server.send("GET /v1/proofs/memberships", &[("authorization", &shop)]).is_err());
}

/// Copies of four names that collide in every field.
fn copy() -> impl Strategy<Value = Credential> {
    let name = || (0..4).prop_map(|number| format!("k{number}"));
    let scopes = prop::sample::subsequence(Scope::ALL.to_vec(), 0..=3);
    let rights = (scopes, prop::collection::vec(0..3u8, 0..3), prop::option::of(0..3u64));
    let revocation = (prop::option::weighted(0.2, 0..3u64), any::<bool>());
    (name(), 0..2u8, rights, revocation).prop_map(|(name, key, rights, (revoked_ms, keeps))| {
        let number = name.as_bytes()[1] - b'0';
        let fingerprint = Fingerprint::KeySha256(Hash([number * 2 + key; 32]));
        Credential {
            users: rights.1.iter().map(|user| UserId([*user; 16])).collect(),
            expires_ms: rights.2,
            created_ms: key.into(),
            created_by: Some(format!("k{}", (number + 1) % 4)),
            revoked_ms,
            keeps_created: keeps && revoked_ms.is_some(),
            ..Credential::new(&name, fingerprint, Scopes::of(&rights.0))
        }
    })
}

proptest! {
    #[test]
    fn servers_agree_whatever_the_order_in_which_they_merge(
        (copies, shuffled) in prop::collection::vec(copy(), 0..10)
            .prop_flat_map(|it| (Just(it.clone()), Just(it).prop_shuffle())),
    ) {
        let (mut at_once, mut relay, mut last) =
            (Credentials::default(), Credentials::default(), Credentials::default());
        at_once.merge(copies.clone());
        for copy in shuffled {
            relay.merge([copy]);
            last.merge(relay.all().to_vec());
        }
        prop_assert_eq!(&at_once, &last);
        for copy in copies.iter().filter(|it| it.revoked_ms.is_some()) {
            prop_assert!(last.named(&copy.name).unwrap().revoked_ms.is_some());
        }
    }
}
