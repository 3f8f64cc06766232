//! The calls of the operating system that only Linux has, and what takes their place elsewhere. Both forms have the same names.
//! `--cfg shoal_portable` chooses the portable form on Linux too, so that it can be tested there.
//!
//! A node cannot do without a few facts that POSIX has no call for. Both forms get these from the file of their kernel.
//!
//! Invariant: no figure is made up. What a form cannot measure is `None`, or the value that [`crate::Env`] gives for "not known".

#[cfg(all(target_os = "linux", not(shoal_portable)))]
mod linux;
#[cfg(all(target_os = "linux", not(shoal_portable)))]
pub(crate) use linux::*;

#[cfg(any(not(target_os = "linux"), shoal_portable))]
mod portable;
#[cfg(any(not(target_os = "linux"), shoal_portable))]
pub(crate) use portable::*;

#[cfg(target_os = "linux")]
mod kernel_linux;
#[cfg(target_os = "linux")]
pub(crate) use kernel_linux::*;

#[cfg(target_os = "macos")]
mod kernel_macos;
#[cfg(target_os = "macos")]
pub(crate) use kernel_macos::*;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Shoal runs on Linux and macOS. Another system needs a file like os/kernel_macos.rs.");

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Read};
    use std::process::Stdio;

    #[test]
    fn the_kernel_tells_what_a_node_needs() {
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20));
        assert!(boot_id().is_some_and(|id| id.len() == 36), "a UUID");
        assert!(open_files_max() >= 1024);
    }

    #[test]
    fn random_bytes_differ() {
        let (mut first, mut second) = ([0; 16], [0; 16]);
        assert!(fill_random(&mut first) && fill_random(&mut second) && first != second);
    }

    /// The end of a thread stands for that of the process: Linux watches the thread, and the portable form a pipe that it closes.
    #[test]
    fn a_dependent_process_ends_with_its_parent() {
        let parent = std::thread::spawn(|| {
            let mut command = dependent_command("/bin/sh".as_ref());
            command.args(["-c", "trap 'echo ended; exit' TERM; echo started; while :; do sleep 0.1; done"]);
            let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
            let mut output = BufReader::new(child.stdout.take().unwrap());
            output.read_line(&mut String::new()).unwrap();
            drop(child.stdin.take());
            (child, output)
        });
        let ((mut child, mut output), mut rest) = (parent.join().unwrap(), String::new());
        output.read_to_string(&mut rest).unwrap();
        child.wait().unwrap();
        assert_eq!(rest, "ended\n");
    }
}
