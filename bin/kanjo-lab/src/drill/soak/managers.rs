//! The two processes of the Wallets Manager: the loss of the one that delivers the webhook, and a
//! restore of the ledger under both.

use super::checks::{eventually, require_equal, webhook};
use super::deployment::{Deployment, World, path, start_service};
use super::issuer::{MANAGER, sell};
use super::{failure, lock};
use kanjo_chaos::workload::Setback;
use kanjo_cli_kit::error::{CliError, CliResult};
use std::process::Command;
use std::time::{Duration, Instant};

/// The name of each process's service and directory.
pub const MANAGERS: [&str; 2] = [MANAGER, "manager-2"];
/// The longest that no process may deliver. The lease takes 4 s, and the machine is overloaded.
const TAKEOVER_MAX: Duration = Duration::from_secs(30);

impl Deployment {
    /// Copies the manager's directory, as its documentation says.
    pub fn copy_manager(&self) -> CliResult {
        let status = Command::new("cp").arg("-a").args(MANAGERS).current_dir(&self.dir).status();
        require_equal("the exit code of cp", status.map_err(failure)?.code(), Some(0))
    }

    /// Starts all processes.
    pub fn launch_managers(&mut self, world: &World) -> CliResult {
        for (name, url) in MANAGERS.into_iter().zip(&world.issuer.urls) {
            let serve = ["wallets-manager", "serve"];
            let serve = self.client_service(name, &serve, "submit,read-all", world)?;
            let serve = serve.option("--data", path(&self.dir, name));
            self.launch(serve.option("--listen", url.trim_start_matches("https://")))?;
        }
        Ok(())
    }
}

/// Returns the processes that say that they deliver.
fn deliverers(world: &World) -> CliResult<Vec<&'static str>> {
    let file = world.dir.join(MANAGER).join("api.key");
    let key = std::fs::read_to_string(&file).map_err(|error| CliError::file(&file, error))?;
    let delivers = |url: &String| {
        let request = world.issuer.agent.get(format!("{url}/metrics"));
        let response = request.header("Authorization", format!("Bearer {}", key.trim())).call();
        let text = response.and_then(|mut it| it.body_mut().read_to_string());
        text.is_ok_and(|it| it.lines().any(|line| line == "kanjo_wallets_delivering 1"))
    };
    let all = MANAGERS.into_iter().zip(&world.issuer.urls);
    Ok(all.filter(|(_, url)| delivers(url)).map(|(name, _)| name).collect())
}

/// Kills the process that delivers, and starts it again once the other has delivered a later sale.
/// Returns the time until then.
pub fn kill_deliverer(deployment: &mut Deployment, world: &World) -> CliResult<Duration> {
    let name = eventually(|| match deliverers(world)?[..] {
        [name] => Ok(name),
        ref all => Err(Setback::Temporary(failure(format!("{all:?} deliver the webhook")))),
    })?;
    let Deployment { services, injector, .. } = deployment;
    let service = services.iter_mut().find(|it| it.name == name);
    let service = service.ok_or_else(|| failure("no such service"))?;
    service.process.take().iter_mut().for_each(|process| process.kill());
    let (killed_at, next) = (Instant::now(), world.issuer.next_sale());
    while world.issuer.receiver.latest_sale() < Some(next) {
        if killed_at.elapsed() > TAKEOVER_MAX {
            return Err(failure(format!("no process has taken over from {name}")));
        }
        injector.wait(Duration::from_millis(100));
    }
    let pause = killed_at.elapsed();
    start_service(service, &injector.cluster).map(|()| pause)
}

/// Checks that the processes, which have run throughout, go on at the restored site.
pub fn after_restore(world: &World) -> CliResult<String> {
    let before = lock(&world.model).sales.len();
    // The processes take turns.
    while lock(&world.model).sales.len() < before + 2 * MANAGERS.len() {
        sell(world)?;
    }
    eventually(|| Ok(webhook(world)?))?;
    require_equal("the number of notices", world.issuer.receiver.restores(), 1)?;
    Ok("one `ledger.restored`, and then new sales with the same API key and secret".to_owned())
}
