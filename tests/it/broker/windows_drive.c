// A library for LD_PRELOAD with one rule of NTFS: a directory with an open file cannot be renamed.
// A denied rename creates the directory $DENIAL_MARK.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <glob.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int has_open_file(const char *path) {
    char prefix[PATH_MAX + 1];
    glob_t descriptors;
    if (!realpath(path, prefix) || glob("/proc/self/fd/*", 0, NULL, &descriptors) != 0) {
        return 0;
    }
    strcat(prefix, "/");

    int found = 0;
    for (size_t i = 0; i < descriptors.gl_pathc && !found; i++) {
        char target[PATH_MAX + 1] = {0};
        found = readlink(descriptors.gl_pathv[i], target, PATH_MAX) > 0 &&
                strncmp(target, prefix, strlen(prefix)) == 0;
    }

    globfree(&descriptors);
    return found;
}

int rename(const char *from, const char *to) {
    if (has_open_file(from)) {
        mkdir(getenv("DENIAL_MARK"), 0700);
        errno = EACCES;
        return -1;
    }

    int (*real_rename)(const char *, const char *) = dlsym(RTLD_NEXT, "rename");
    return real_rename(from, to);
}
