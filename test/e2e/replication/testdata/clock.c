// A clock that is wrong by OFFSET seconds, for a server that is started with this library in LD_PRELOAD. It
// needs no other library, since the servers bring their own.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>

int clock_gettime(clockid_t id, struct timespec *ts) {
  long r;
  __asm__ volatile("syscall" : "=a"(r) : "a"(SYS_clock_gettime), "D"((long)id), "S"(ts) : "rcx", "r11", "memory");
  if (r == 0 && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) ts->tv_sec += OFFSET;
  return r == 0 ? 0 : -1;
}

time_t time(time_t *t) {
  struct timespec ts;
  clock_gettime(CLOCK_REALTIME, &ts);
  if (t) *t = ts.tv_sec;
  return ts.tv_sec;
}

int gettimeofday(struct timeval *tv, void *zone) {
  struct timespec ts;
  (void)zone;
  clock_gettime(CLOCK_REALTIME, &ts);
  tv->tv_sec = ts.tv_sec;
  tv->tv_usec = ts.tv_nsec / 1000;
  return 0;
}

// A server waits until a time by its own clock, but the kernel compares this time with the right one. Without
// this function, each wait would end at once if the server's clock is late, and its threads would never sleep.
int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *end) {
  static int (*next)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
  struct timespec right = *end;
  if (!next) next = dlvsym(RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
  // InnoDB counts from the start of the machine. That clock is right.
  if (end->tv_sec > 1000000000) right.tv_sec -= OFFSET;
  return next(cond, mutex, &right);
}
