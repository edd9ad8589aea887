// The first process of every pod sandbox. It keeps the pod's namespaces open until the runtime kills it.

#include <signal.h>
#include <unistd.h>

int main(void) {
    // With SIGCHLD ignored, the kernel reaps orphaned processes.
    signal(SIGCHLD, SIG_IGN);
    for (;;) {
        pause();
    }
}
