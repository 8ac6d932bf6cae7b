// Lets reads fail with EIO, by the mode of their file: all reads if its owner may execute it, and those of its second
// page if its group may. Loaded with LD_PRELOAD.
#define _GNU_SOURCE
#include <errno.h>
#include <sys/stat.h>
#include <sys/uio.h>

ssize_t pread64(int file, void *buffer, size_t count, off64_t offset) {
  struct stat status;
  mode_t faults = S_IXUSR;
  if (offset < 8192 && offset + count > 4096) faults |= S_IXGRP;
  if (fstat(file, &status) == 0 && (status.st_mode & faults)) {
    errno = EIO;
    return -1;
  }
  struct iovec part = {buffer, count};
  return preadv64(file, &part, 1, offset);
}
