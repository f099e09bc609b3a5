//go:build !linux

package main

func restartWithTimerSlack() {}
