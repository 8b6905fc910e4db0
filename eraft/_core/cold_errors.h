/* Hints that move Cython's rarely run code out of the hot path.
 *
 * A node that sleeps between two entries has lost its CPU caches, and pays for each page of code
 * that it touches. So setup.py includes this file in every module.
 */

/* All error paths end in this function, so the compiler treats them as cold too. */
static void __Pyx_AddTraceback(const char *, int, int, const char *) __attribute__((cold));

/* Cython marks the code of an import with this. That runs once, and is slow to optimize. */
#ifndef __clang__
#define CYTHON_SMALL_CODE __attribute__((cold, optimize("O0")))
#endif
