// Stand-ins for nvidia-persistenced, which forks, and for the fabric manager, which listens on the loopback interface.
#include <arpa/inet.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

static int persistence(void)
{
	pid_t pid = fork();
	if (pid == 0)
		return pause();
	mkdir("/var/run/nvidia-persistenced", 0755);
	FILE *f = fopen("/var/run/nvidia-persistenced/nvidia-persistenced.pid", "w");
	return !f || fprintf(f, "%d\n", pid) < 0;
}

static int fabric_manager(const char *config)
{
	struct sockaddr_in address = {AF_INET, htons(6666), {htonl(INADDR_LOOPBACK)}};
	if (access(config, R_OK) || bind(socket(AF_INET, SOCK_STREAM, 0), (struct sockaddr *)&address, sizeof(address)))
		return 1;
	fputs("580.1.2: Successfully configured all the available NVSwitches\n", stderr);
	return pause();
}

int main(int argc, char **argv)
{
	return argc == 3 ? fabric_manager(argv[2]) : persistence();
}
