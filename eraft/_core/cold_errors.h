/* setup.py includes this in every module. All of Cython's error paths end in this function, so the
 * compiler moves them out of the hot code. A node that sleeps between two entries has lost its
 * caches, and pays for each page of code that it touches. */
static void __Pyx_AddTraceback(const char *, int, int, const char *) __attribute__((cold));

/* Cython marks the code of an import with this. That runs once, and is slow to optimize. */
#ifndef __clang__
#define CYTHON_SMALL_CODE __attribute__((cold, optimize("O0")))
#endif
