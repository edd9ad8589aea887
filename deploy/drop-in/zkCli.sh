#!/bin/bash
exec /quorate cli "$@"
