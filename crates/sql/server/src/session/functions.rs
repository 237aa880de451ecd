//! The functions that read or change the session, the clock or the random generator.

use super::locks::{Key, Lock, Mode};
use super::settings::SERVER_VERSION;
use super::{Session, now};
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use kanjo_sql_types::function::{Call, Function, ScalarFn};
use kanjo_sql_types::{Array, Datum, Type};
use std::sync::Arc;
use std::time::Duration;

/// Returns the overloads.
pub(crate) fn functions() -> Vec<Function> {
    let stable = |name, result, body: ScalarFn| Function::scalar(name, &[], result, body).stable();
    let volatile = |name, params: &[Type], result, body: ScalarFn| {
        Function::scalar(name, params, result, body).volatile()
    };
    let role: ScalarFn = |call| Ok(context(call)?.role().into());
    let database: ScalarFn = |call| Ok(context(call)?.database().into());
    let uuid: ScalarFn = |_| Ok(Datum::Uuid(random_uuid()?));
    let (text, time) = (Type::TEXT, Type::TIMESTAMPTZ);
    let mut all = vec![
        stable("version", text, |_| Ok(version().into())),
        stable("current_user", Type::NAME, role),
        stable("session_user", Type::NAME, role),
        stable("current_role", Type::NAME, role),
        stable("current_database", Type::NAME, database),
        stable("current_catalog", Type::NAME, database),
        stable("current_schema", Type::NAME, |call| {
            Ok(schemas(call, false)?.into_iter().next().into())
        }),
        Function::scalar("current_schemas", &[Type::BOOL], Type::NAME.array(), current_schemas)
            .stable(),
        stable("pg_backend_pid", Type::INT4, |call| Ok(session(call)?.process_id.into())),
        stable("pg_is_in_recovery", Type::BOOL, |call| {
            Ok(StatementContext::of(call.env)?.session.login.is_on_reader.into())
        }),
        stable("pg_client_encoding", Type::NAME, |call| {
            Ok(session(call)?.show("client_encoding")?.into())
        }),
        stable("pg_postmaster_start_time", time, |call| Ok(context(call)?.engine.start.into())),
        stable("statement_timestamp", time, |call| Ok(context(call)?.statement_time.into())),
        volatile("clock_timestamp", &[], time, |_| Ok(now().into())),
        volatile("random", &[], Type::FLOAT8, random),
        volatile("gen_random_uuid", &[], Type::UUID, uuid),
        volatile("uuid_generate_v4", &[], Type::UUID, uuid),
        volatile("pg_sleep", &[Type::FLOAT8], Type::VOID, sleep),
        Function::scalar("current_setting", &[text], text, current_setting).stable(),
        Function::scalar("current_setting", &[text, Type::BOOL], text, current_setting).stable(),
        volatile("set_config", &[text, text, Type::BOOL], text, set_config).accepts_null(),
        volatile("pg_cancel_backend", &[Type::INT4], Type::BOOL, signal::<false>),
        volatile("pg_terminate_backend", &[Type::INT4], Type::BOOL, signal::<true>),
        volatile("pg_advisory_unlock_all", &[], Type::VOID, |call| {
            session(call)?.unlock_all();
            Ok(void())
        }),
    ];
    let advisory: [(&str, Type, ScalarFn); 10] = [
        ("pg_advisory_lock", Type::VOID, lock::<false, false, true>),
        ("pg_advisory_lock_shared", Type::VOID, lock::<true, false, true>),
        ("pg_advisory_xact_lock", Type::VOID, lock::<false, true, true>),
        ("pg_advisory_xact_lock_shared", Type::VOID, lock::<true, true, true>),
        ("pg_try_advisory_lock", Type::BOOL, lock::<false, false, false>),
        ("pg_try_advisory_lock_shared", Type::BOOL, lock::<true, false, false>),
        ("pg_try_advisory_xact_lock", Type::BOOL, lock::<false, true, false>),
        ("pg_try_advisory_xact_lock_shared", Type::BOOL, lock::<true, true, false>),
        ("pg_advisory_unlock", Type::BOOL, unlock::<false>),
        ("pg_advisory_unlock_shared", Type::BOOL, unlock::<true>),
    ];
    for (name, result, body) in advisory {
        let keys: [&[Type]; 2] = [&[Type::INT8], &[Type::INT4, Type::INT4]];
        all.extend(keys.map(|key| volatile(name, key, result, body)));
    }
    all
}

fn context<'a>(call: &Call<'a>) -> Result<&'a StatementContext> {
    StatementContext::of(call.env)
}

fn session<'a>(call: &Call<'a>) -> Result<&'a Session> {
    Ok(&context(call)?.session)
}

fn void() -> Datum {
    Datum::text("")
}

fn version() -> String {
    format!("PostgreSQL {SERVER_VERSION} (Kanjo {})", env!("CARGO_PKG_VERSION"))
}

/// Returns the schemas of the search path that exist, or also those that are searched implicitly.
fn schemas(call: &Call<'_>, with_implicit: bool) -> Result<Vec<String>> {
    let scope = context(call)?.scope()?;
    let is_system = |name| matches!(name, "pg_catalog" | "information_schema" | "kanjo");
    let is_listed = |name: &&str| with_implicit || scope.search_path.iter().any(|it| it == name);
    let listed = scope.searched_schemas().filter(is_listed);
    Ok(listed
        .filter(|name| is_system(*name) || scope.catalog.has_schema(name))
        .map(str::to_owned)
        .collect())
}

fn current_schemas(call: &Call<'_>) -> Result<Datum> {
    Ok(Array::new(schemas(call, call.bool(0)?)?.into_iter().map(Datum::from).collect()).into())
}

/// Returns bytes from the operating system's generator.
pub(crate) fn random_bytes<const COUNT: usize>() -> Result<[u8; COUNT]> {
    let mut bytes = [0; COUNT];
    getrandom::fill(&mut bytes).map_err(|error| {
        SqlError::new(code::IO, format!("could not generate random bytes: {error}"))
    })?;
    Ok(bytes)
}

/// Generates a version 4 UUID (RFC 9562).
pub(crate) fn random_uuid() -> Result<[u8; 16]> {
    let mut uuid = random_bytes()?;
    let [_, _, _, _, _, _, version, _, variant, _, _, _, _, _, _, _] = &mut uuid;
    *version = (*version & 0x0f) | 0x40;
    *variant = (*variant & 0x3f) | 0x80;
    Ok(uuid)
}

#[allow(clippy::float_arithmetic, reason = "the result is a float")]
fn random(_: &Call<'_>) -> Result<Datum> {
    // Random digits under the exponent of 1.0 are uniform between 1 and 2.
    let digits = u64::from_le_bytes(random_bytes()?) >> 12;
    Ok((f64::from_bits(1f64.to_bits() | digits) - 1.0).into())
}

fn sleep(call: &Call<'_>) -> Result<Datum> {
    let time = Duration::try_from_secs_f64(call.float(0)?.max(0.0)).unwrap_or(Duration::MAX);
    session(call)?.interrupt.wait(time, |slice| {
        std::thread::sleep(slice);
        None::<()>
    })?;
    Ok(void())
}

fn current_setting(call: &Call<'_>) -> Result<Datum> {
    match session(call)?.show(call.text(0)?) {
        Err(_) if call.args.len() > 1 && call.bool(1)? => Ok(Datum::Null),
        setting => Ok(setting?.into()),
    }
}

fn set_config(call: &Call<'_>) -> Result<Datum> {
    if call.is_null(0) {
        return Err(SqlError::new("22004", "SET requires parameter name"));
    }
    let (context, name) = (context(call)?, call.text(0)?);
    let value = (!call.is_null(1)).then(|| call.text(1)).transpose()?;
    context.set(name, value, !call.is_null(2) && call.bool(2)?)?;
    Ok(context.session.show(name)?.into())
}

/// Cancels the statement of a session of the same role, or terminates the session.
fn signal<const TERMINATES: bool>(call: &Call<'_>) -> Result<Datum> {
    let context = context(call)?;
    let id = i32::try_from(call.int(0)?).unwrap_or(0);
    let Some(other) = context.engine.sessions.get(id) else { return Ok(false.into()) };
    if other.login.role != context.role() || context.session.login.is_planner {
        let message = "must be a member of the role whose session is being signalled";
        return Err(SqlError::new(code::NOT_PERMITTED, message));
    }
    match TERMINATES {
        true => other.interrupt.terminate(),
        false => other.interrupt.cancel(),
    }
    Ok(true.into())
}

fn named_lock(call: &Call<'_>, is_shared: bool) -> Result<Lock> {
    let login = &session(call)?.login;
    // A customer who may only plan must not block the sessions of applications.
    if login.is_planner {
        return Err(SqlError::not_supported("advisory locks need a SQL connection"));
    }
    let second = (call.args.len() > 1).then(|| call.int(1)).transpose()?;
    let key = Key::Advisory(Arc::clone(&login.database), call.int(0)?, second);
    Ok(key.with(if is_shared { Mode::Share } else { Mode::Exclusive }))
}

fn lock<const IS_SHARED: bool, const IS_TRANSACTIONAL: bool, const WAITS: bool>(
    call: &Call<'_>,
) -> Result<Datum> {
    let acquired = session(call)?.lock(named_lock(call, IS_SHARED)?, IS_TRANSACTIONAL, WAITS)?;
    Ok(if WAITS { void() } else { acquired.into() })
}

fn unlock<const IS_SHARED: bool>(call: &Call<'_>) -> Result<Datum> {
    Ok(session(call)?.unlock(&named_lock(call, IS_SHARED)?).into())
}
