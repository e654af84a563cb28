// A clock for MySQL 9.7. When it starts, the server measures how often times(2) ticks. For this, it calls times in
// a loop for some ticks of 10 ms, which takes a sixth of the CPU time of a start. Only statistics use the result.
// This clock ticks with each call. Package mysqltest loads it into the servers of tests with LD_PRELOAD.
#include <sys/times.h>

clock_t times(struct tms *t) {
  static clock_t now;
  if (t) *t = (struct tms){0};
  return ++now;
}
