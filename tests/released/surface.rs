//! Programs that were written against released versions. That they compile is the test.
//!
//! After an error here, change the product, never a program: CONTRIBUTING.md says how a released type takes something new.

#[rustfmt::skip]
#[expect(unused, clippy::all, reason = "it is generated, and never runs")]
#[path = "597231f5/surface.rs"]
mod version_4;

#[rustfmt::skip]
#[expect(unused, clippy::all, reason = "it is generated, and never runs")]
#[path = "280bdfea/surface.rs"]
mod version_5;

#[rustfmt::skip]
#[expect(unused, clippy::all, reason = "it is generated, and never runs")]
#[path = "d5fe8649/surface.rs"]
mod version_6;

#[rustfmt::skip]
#[expect(unused, clippy::all, reason = "it is generated, and never runs")]
#[path = "6908982d/surface.rs"]
mod version_7;

/// Compiles only for a reference to just this type. With `&T`, whatever dereferences to it would do.
const fn exactly<T: ?Sized>(_: *const T) {}

fn any<T>() -> T {
    unreachable!("no program runs")
}
