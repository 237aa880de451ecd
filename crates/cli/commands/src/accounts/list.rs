//! `kanjo user list` and `kanjo wallet list`.

use crate::lookup;
use clap::Args;
use kanjo_api::accounts::{ACCOUNTS_PAGE_MAX, AccountQuery, LabelView, UserPage, WalletPage};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, dim};
use kanjo_cli_kit::say;

/// Options that select users or wallets.
#[derive(Debug, Args)]
pub struct FilterArgs {
    /// Only those with this external id.
    #[arg(long, value_name = "ID")]
    external_id: Option<String>,
    /// Only those that this user has labelled.
    #[arg(long, value_name = "USER")]
    namespace: Option<String>,
    /// Only those of this category.
    #[arg(long, value_name = "NAME")]
    category: Option<String>,
    /// Maximum number to list.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Continue an earlier listing.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
}

/// A page of items, and the cursor of the next one.
type Page<T> = (Vec<T>, Option<String>);

impl FilterArgs {
    /// Fetches pages until the limit is reached, because a filtered page can be short or empty.
    /// `parent` is the sponsor or the owner.
    fn collect<T>(
        &self,
        session: &Session,
        parent: Option<&String>,
        fetch: impl Fn(&AccountQuery) -> CliResult<Page<T>>,
    ) -> CliResult<Page<T>> {
        let user = |name: Option<&String>| name.map(|name| lookup::user(session, name)).transpose();
        let mut query = AccountQuery {
            external_id: self.external_id.clone(),
            namespace: user(self.namespace.as_ref())?,
            category: self.category.clone(),
            parent: user(parent)?,
            cursor: self.cursor.clone(),
            limit: None,
        };
        let mut items = Vec::new();
        while let Some(left @ 1..) = (self.limit as usize).checked_sub(items.len()) {
            query.limit = Some(left.min(ACCOUNTS_PAGE_MAX));
            let (page, next) = fetch(&query)?;
            items.extend(page);
            query.cursor = next;
            if query.cursor.is_none() {
                break;
            }
        }
        Ok((items, query.cursor))
    }
}

/// Runs `kanjo user list`.
pub fn users(ctx: &Context, sponsor: Option<&String>, filter: &FilterArgs) -> CliResult {
    let session = ctx.session()?;
    let (users, next_cursor) = filter.collect(&session, sponsor, |query| {
        Ok(session.client.users(query).map(|page| (page.users, page.next_cursor))?)
    })?;
    let page = UserPage { users, next_cursor };
    ctx.output(&page, || {
        let rows = page.users.iter().map(|user| {
            let name = session.book.user_name(user.id).unwrap_or_default().to_owned();
            ([user.id.to_string(), name, session.user_label(user.sponsor)], user.label.as_ref())
        });
        print(["user", "name", "sponsor"], rows, page.next_cursor.as_ref());
    })
}

/// Runs `kanjo wallet list`.
pub fn wallets(ctx: &Context, owner: Option<&String>, filter: &FilterArgs) -> CliResult {
    let session = ctx.session()?;
    let (wallets, next_cursor) = filter.collect(&session, owner, |query| {
        let WalletPage { mut wallets, next_cursor } = session.client.wallets(query)?;
        // A customer's external id may be on its user only.
        if query.external_id.is_some() && query.cursor.is_none() && next_cursor.is_none() {
            let owned = lookup::wallets_of_users(&session, query, &wallets)?;
            wallets.extend(owned.into_iter().map(|(wallet, _)| wallet));
        }
        Ok((wallets, next_cursor))
    })?;
    let page = WalletPage { wallets, next_cursor };
    ctx.output(&page, || {
        let rows = page.wallets.iter().map(|wallet| {
            let name = session.book.wallet_name(wallet.id).unwrap_or_default();
            let name = if wallet.closed { format!("{name} (closed)") } else { name.to_owned() };
            ([wallet.id.to_string(), name, session.user_label(wallet.owner)], wallet.label.as_ref())
        });
        print(["wallet", "name", "owner"], rows, page.next_cursor.as_ref());
    })
}

fn print<'a>(
    titles: [&'static str; 3],
    rows: impl ExactSizeIterator<Item = ([String; 3], Option<&'a LabelView>)>,
    next_cursor: Option<&String>,
) {
    if rows.len() == 0 {
        return say!("No {} found.", titles[0]);
    }
    let titles = titles.into_iter().chain(["external id", "category"]);
    let mut table = Table::new(&titles.map(|title| (title, Align::Left)).collect::<Vec<_>>());
    for (cells, label) in rows {
        let texts = label.map(|it| [it.external_id.clone(), it.category.clone()]);
        table
            .row(cells.into_iter().chain(texts.unwrap_or_default().map(Option::unwrap_or_default)));
    }
    table.print();
    if let Some(cursor) = next_cursor {
        say!("{}", dim(&format!("More: add --cursor {cursor}")));
    }
}
