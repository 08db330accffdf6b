//! Header values that cost one allocation. Those of `http` and `format!` cost two or more.

use axum::http::HeaderValue;
use std::cell::RefCell;

/// Returns the value that a function writes, which must be visible ASCII.
pub(crate) fn written(write: impl FnOnce(&mut String)) -> HeaderValue {
    thread_local!(static TEXT: RefCell<String> = const { RefCell::new(String::new()) });
    TEXT.with_borrow_mut(|text| {
        text.clear();
        write(text);
        HeaderValue::from_str(text).expect("it is ASCII")
    })
}

pub(crate) fn number(number: u64) -> HeaderValue {
    HeaderValue::from_str(itoa::Buffer::new().format(number)).expect("digits are ASCII")
}
