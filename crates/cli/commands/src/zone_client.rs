//! Finds another ledger's light client by its name. A signature covers its id, so the name is
//! proven.

use crate::listing::unexpected_record;
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::proven::untrusted;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{ClientId, Record};

/// Returns the proven client with this id.
pub(crate) fn client_record(session: &Session, id: ClientId) -> CliResult<ClientRecord> {
    match session.proven.record(Table::ZoneClients, RowKey::item(id.0))? {
        Some(Record::ZoneClient(client)) => Ok(*client),
        Some(_) => Err(unexpected_record()),
        None => Err(untrusted(format!("the ledger has no zone {id}"))),
    }
}

/// Returns the proven client of the zone with this name or id.
pub(crate) fn find_zone(session: &Session, zone: &str) -> CliResult<ClientRecord> {
    let zones = session.client.zones()?;
    let is_it = |name: &str, id: ClientId| name == zone || id.to_string() == zone;
    let Some(found) = zones.iter().find(|it| is_it(&it.name, it.id)) else {
        let names: Vec<&str> = zones.iter().take(12).map(|it| it.name.as_str()).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let ledger = &session.status.ledger;
        let message = format!("'{ledger}' has no zone '{zone}'; it has registered: {names}");
        return Err(CliError::new("unknown_zone", message)
            .hint("check --node, or register it: kanjo zone register NAME GENESIS_FILE"));
    };
    let client = client_record(session, found.id)?;
    match is_it(&client.name, client.id) {
        true => Ok(client),
        false => Err(untrusted(format!("zone {} is '{}', not '{zone}'", client.id, client.name))),
    }
}
