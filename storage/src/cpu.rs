//! Instructions that nearly all CPUs have, and that a binary for all of them may not take for granted.

/// Runs `f` compiled with AVX2 and the instructions that count and shift bits, where the CPU has them. That holds for what is inlined
/// into it. Results are the same either way.
#[inline(always)]
pub fn with_wide_registers<R>(f: impl FnOnce() -> R) -> R {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    {
        use std::arch::is_x86_feature_detected as has;
        #[target_feature(enable = "avx2,bmi1,bmi2,popcnt")]
        fn wide<R>(f: impl FnOnce() -> R) -> R {
            f()
        }
        if has!("avx2") && has!("bmi1") && has!("bmi2") && has!("popcnt") {
            // SAFETY: the CPU has these instructions.
            return unsafe { wide(f) };
        }
    }
    f()
}
