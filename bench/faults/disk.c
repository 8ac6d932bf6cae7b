// Preloaded into a server. While the link that SYNC_DELAY_LINK names exists, each sync takes longer.
// The target of the link is the delay in milliseconds.
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int delayed(long call, int file) {
    char target[16] = {0};
    if (readlink(getenv("SYNC_DELAY_LINK"), target, sizeof target - 1) > 0) {
        long delay_ms = atol(target);
        struct timespec rest = {delay_ms / 1000, delay_ms % 1000 * 1000000};
        while (nanosleep(&rest, &rest) != 0 && errno == EINTR) {
        }
    }
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
