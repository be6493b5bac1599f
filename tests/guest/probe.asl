// Writes "AML ran" to the first serial port as soon as an interpreter loads this table.
DefinitionBlock ("", "SSDT", 2, "CGS", "PROBE", 1)
{
    OperationRegion (UART, SystemIO, 0x3F8, 1)
    Field (UART, ByteAcc, NoLock, Preserve) { DATA, 8 }
    Name (TEXT, Buffer () { "\nAML ran\n" })
    Name (NEXT, 0)
    While (NEXT < SizeOf (TEXT) - 1)
    {
        DATA = DerefOf (TEXT [NEXT])
        NEXT++
    }
}
