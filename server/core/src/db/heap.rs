//! Models the size classes of the allocator, mimalloc.

/// The bytes that an allocation of `len` takes: there are four size classes per power of two, at most 64 KiB apart.
pub(super) fn block_len(len: usize) -> usize {
    let mask = (len.next_power_of_two() / 8).clamp(16, 64 << 10) - 1;
    (len + mask) & !mask
}
