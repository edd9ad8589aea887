#!/bin/bash
# zookeeper-shell SERVERS [COMMAND]
exec /quorate cli -server "$@"
