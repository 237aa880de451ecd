//! A running manager, and what its administrator does in its directory.

use super::{App, Ledger};
use kanjo_api::events::EventId;
use kanjo_auth::files::private_dir;
use kanjo_auth::{AccessConfig, Scope, add_credential};
use kanjo_client::Client;
use kanjo_client::keys::{KeyFile, KeyStore, Passphrase, Protection};
use kanjo_custody::parse_limit;
use kanjo_limits::Limits;
use kanjo_proof::TrustPolicy;
use kanjo_types::policy::Fee;
use kanjo_types::signature::KeyKind;
use kanjo_types::{Access, Amount, PublicKey, UserId, WalletId};
use kanjo_wallets::directory::{Directory, KEY_NAME, KeyEntry, Settings};
use kanjo_wallets::rebuild::Ancestry;
use kanjo_wallets::rotation::{self, Options};
use kanjo_wallets::setup::{self, FIRST_CLIENT, FIRST_SCOPES, RANDOM_PASSPHRASE_COST};
use kanjo_wallets::webhooks::{Webhook, WebhookSettings};
use kanjo_wallets::{Config, Keyring, Server, StartError};
use serde_json::{Value, json};
use std::net::TcpListener;
use tempfile::TempDir;

const PASSPHRASE_FILE: &str = "passphrase";

/// A manager that serves until it is dropped.
pub struct Manager {
    pub user: UserId,
    pub treasury: WalletId,
    pub directory: Directory,
    server: Server,
    node: Client,
    admin_key: String,
    passphrase: Passphrase,
    /// Last, so that the server has stopped when its files are removed.
    _files: TempDir,
}

/// Returns a directory that does not exist yet, inside a temporary one.
fn new_directory() -> (TempDir, Directory) {
    let files = tempfile::tempdir().unwrap();
    let directory = Directory::new(files.path().join("manager"));
    (files, directory)
}

fn new_key(passphrase: &Passphrase) -> KeyFile {
    let protection = Protection::Passphrase(passphrase, RANDOM_PASSPHRASE_COST);
    KeyFile::generate(KEY_NAME, KeyKind::Ed25519, protection).unwrap()
}

fn key_entry(public_key: PublicKey) -> KeyEntry {
    KeyEntry { public_key, pkcs11: None, passphrase_file: Some(PASSPHRASE_FILE.into()) }
}

fn serve(directory: &Directory, node: &Client) -> Result<Server, StartError> {
    let config = Config {
        keyring: Keyring::open(directory.clone(), None).unwrap(),
        client: node.clone(),
        policy: TrustPolicy::default(),
        access: AccessConfig::default(),
        limits: Limits::default(),
    };
    Server::start(config, TcpListener::bind("127.0.0.1:0")?)
}

impl Manager {
    /// Creates, registers and starts a manager with an empty treasury.
    pub fn set_up(ledger: &Ledger) -> Self {
        let (files, directory) = new_directory();
        private_dir(directory.path()).unwrap();
        let passphrase = setup::create_passphrase(&directory.path().join(PASSPHRASE_FILE)).unwrap();
        let (chain, key) = (ledger.genesis.chain_id(), new_key(&passphrase));
        KeyStore::new(directory.path()).save(&key).unwrap();
        directory.create(&ledger.genesis, &Settings::new(key_entry(key.public()))).unwrap();
        let registration = setup::registration(chain, Access::Single(key.public()), "manager");
        ledger.submit(&ledger.operator, registration);
        let admin_key = add_credential(directory.path(), FIRST_CLIENT, &FIRST_SCOPES).unwrap();
        let server = serve(&directory, &ledger.client).unwrap();
        Self {
            user: server.user(),
            treasury: WalletId::derive(chain, server.user(), 0),
            directory,
            server,
            node: ledger.client.clone(),
            admin_key: admin_key.expose().into(),
            passphrase,
            _files: files,
        }
    }

    /// Starts a second manager of the same customers, from a copy of the directory.
    pub fn copy(&self, node: &Client) -> Result<Self, StartError> {
        let (files, directory) = self.back_up();
        self.serve_from(files, directory, node)
    }

    /// Returns a copy of the directory as it is now, for [`Manager::serve_from`].
    pub fn back_up(&self) -> (TempDir, Directory) {
        let (files, directory) = new_directory();
        kanjo_testing::copy_dir(self.directory.path(), directory.path());
        (files, directory)
    }

    /// Starts another manager of the same customers.
    pub fn serve_from(
        &self,
        files: TempDir,
        directory: Directory,
        node: &Client,
    ) -> Result<Self, StartError> {
        Ok(Self {
            user: self.user,
            treasury: self.treasury,
            server: serve(&directory, node)?,
            directory,
            node: node.clone(),
            admin_key: self.admin_key.clone(),
            passphrase: self.passphrase.clone(),
            _files: files,
        })
    }

    /// Starts a manager that has nothing but `key`, which this one has now, and the ledger.
    pub fn rebuild(&self, ledger: &Ledger, key: &KeyFile) -> Self {
        let (files, directory) = new_directory();
        private_dir(directory.path()).unwrap();
        let [from, to] = [&self.directory, &directory].map(|it| it.path().join(PASSPHRASE_FILE));
        std::fs::copy(from, to).unwrap();
        let ancestry = Ancestry::read(&ledger.client, ledger.genesis.chain_id(), key.public());
        let settings = ancestry.unwrap().with(Settings::new(key_entry(key.public())));
        let key = key.clone().renamed(&settings.key_name(key.public())).unwrap();
        KeyStore::new(directory.path()).save(&key).unwrap();
        directory.create(&ledger.genesis, &settings).unwrap();
        self.serve_from(files, directory, &ledger.client).unwrap()
    }

    /// Restarts the manager on a new port, with its files as a kill would leave them: what it
    /// writes while it stops is lost.
    pub fn crash_and_restart(self) -> Self {
        let (files, directory) = self.back_up();
        drop(self.server);
        Self { server: serve(&directory, &self.node).unwrap(), directory, _files: files, ..self }
    }

    /// Returns the client `admin`, which has all scopes.
    pub fn admin(&self) -> App {
        App { url: self.server.url(), key: self.admin_key.clone() }
    }

    /// Returns a client with a new API key.
    pub fn client(&self, name: &str, scopes: &[Scope]) -> App {
        let key = add_credential(self.directory.path(), name, scopes).unwrap();
        App { url: self.server.url(), key: key.expose().into() }
    }

    /// Sets a client's limits per payment and per day, such as `JPY=100 VSM=1`. An empty one stays.
    pub fn limit(&self, client: &str, payment_max: &str, daily_max: &str) {
        let [payment_max, daily_max] = [payment_max, daily_max]
            .map(|text| Vec::from_iter(text.split_whitespace().map(|it| parse_limit(it).unwrap())));
        self.directory.update(|it| it.set_limits(client, &payment_max, &daily_max)).unwrap();
    }

    pub fn remove_limits(&self, client: &str) {
        self.directory.update(|it| drop(it.limits.remove(client))).unwrap();
    }

    /// Returns a proportional fee from which the manager's top-ups and withdrawals are exempt.
    pub fn fee(&self, basis_points: u16, receiver: WalletId) -> Option<Fee> {
        let fee = Fee::new(Amount::ZERO, basis_points, receiver);
        Some(Fee { treasury: Some(self.treasury), ..fee })
    }

    /// Adds or replaces a webhook. Unless `change` says otherwise, it gets all events since the
    /// genesis.
    pub fn webhook(
        &self,
        name: &str,
        url: &str,
        change: impl FnOnce(&mut WebhookSettings),
    ) -> Webhook {
        let mut settings = WebhookSettings::new(url, EventId::end_of_block(0));
        change(&mut settings);
        let webhook = Webhook::named(&self.directory, name).unwrap();
        webhook.save(&self.directory, &settings).unwrap();
        webhook
    }

    /// Returns the manager's first key, unencrypted, as a thief would have it.
    pub fn steal_key(&self) -> KeyFile {
        let key = KeyStore::new(self.directory.path()).load(KEY_NAME).unwrap();
        key.decrypt(Some(&self.passphrase)).unwrap()
    }

    /// Generates a key to which the manager can rotate.
    pub fn new_key(&self) -> KeyFile {
        new_key(&self.passphrase)
    }

    /// Starts or resumes the rotation to `key`, and returns its report.
    pub fn rotate(&self, key: &KeyFile, options: Options) -> Value {
        let keyring = Keyring::open(self.directory.clone(), None).unwrap();
        keyring.add(key_entry(keyring.import(key.clone()).unwrap())).unwrap();
        let (node, policy) = (self.node.clone(), TrustPolicy::default());
        json!(rotation::rotate(&keyring, node, policy, options, |_| {}).unwrap())
    }
}
