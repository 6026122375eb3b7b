//! Measures the peak heap allocation of a function.

pub use peak_alloc::PeakAlloc as Allocator;

/// Runs `work`, and returns by how many bytes the allocated memory rose at its peak, over all
/// threads. Returns 0 in a program that has another allocator.
pub fn taken_by(work: impl FnOnce()) -> usize {
    let before = Allocator.current_usage();
    Allocator.reset_peak_usage();
    work();
    Allocator.peak_usage().saturating_sub(before)
}
