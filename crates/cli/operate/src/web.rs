//! The `--web` option of nodes and gateways.

use clap::Args;
use kanjo_cli_kit::error::{CliError, CliResult};
pub use kanjo_gateway::WebApp;
use kanjo_runtime::origin::Origin;
use std::path::PathBuf;

/// Where the web application is.
#[derive(Debug, Default, Args)]
pub struct WebArgs {
    /// Directory of the built explorer, console and wallet, which are served at / [default:
    /// KANJO_WEB, or else 'web' beside this binary, if it exists].
    #[arg(long, value_name = "DIR")]
    web: Option<PathBuf>,
    /// Origin at which browsers reach the Wallets Manager, for the console's refunds and webhooks
    /// [default: that of --wallets, at localhost]. A separate manager needs --allow-origin.
    #[arg(long, value_name = "ORIGIN")]
    wallets_url: Option<String>,
}

impl WebArgs {
    /// Loads the application, if one is named or installed.
    pub fn load(&self) -> CliResult<WebApp> {
        let from_env = || std::env::var_os("KANJO_WEB").filter(|it| !it.is_empty());
        let installed = || Some(std::env::current_exe().ok()?.with_file_name("web"));
        let named = self.web.clone().or_else(|| from_env().map(PathBuf::from));
        let directory = named.or_else(|| installed().filter(|it| it.exists()));
        let app = directory.map_or(Ok(WebApp::default()), |directory| {
            WebApp::load(&directory).map_err(|error| {
                CliError::new("web", error)
                    .hint(format!("to get it, {}", Origin::current().web_advice()))
            })
        })?;
        self.wallets_url.iter().try_for_each(|origin| app.set_wallets(origin))?;
        Ok(app)
    }
}

/// Returns the address at which a browser should open the server with this API address. Passkeys
/// need a host name.
pub fn browser_url(api: &str) -> String {
    format!("{}/", api.replace("//127.0.0.1:", "//localhost:"))
}
