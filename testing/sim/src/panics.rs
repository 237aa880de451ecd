//! Captures panics in simulated tasks, which the runtime would otherwise swallow.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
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
                if panics.len() < PANICS_MAX {
                    panics.push(text);
                }
            });
            if recorded.is_err() {
                before(info);
            }
        }));
    });
    drop(take());
}

/// Returns and clears the panics recorded on this thread.
pub(crate) fn take() -> Vec<String> {
    PANICS.with(|panics| std::mem::take(&mut *panics.borrow_mut()))
}
