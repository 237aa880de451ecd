//! Captures panics in simulated tasks, which the runtime would otherwise swallow.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    /// `None` outside a run, so that a test's own assertions are printed as usual.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Maximum number of panics recorded per run.
const PANICS_MAX: usize = 4;

/// Starts recording this thread's panics, discarding earlier ones.
pub(crate) fn start_capture() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let text = info.to_string();
            let recorded = PANICS.try_with(|panics| {
                let mut panics = panics.borrow_mut();
                if let Some(panics) = panics.as_mut().filter(|it| it.len() < PANICS_MAX) {
                    panics.push(text);
                }
                panics.is_some()
            });
            if recorded != Ok(true) {
                before(info);
            }
        }));
    });
    PANICS.set(Some(Vec::new()));
}

/// Stops recording, and returns the panics of this thread.
pub(crate) fn take() -> Vec<String> {
    PANICS.take().unwrap_or_default()
}
